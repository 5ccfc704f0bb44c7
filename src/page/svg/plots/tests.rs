use super::*;
use crate::command::findings::Scale;

fn sample(label: &str, value: f64) -> Plot {
    let text = || label.to_owned();
    Plot {
        title: text(),
        x_label: text(),
        y_scale: Scale::Log,
        curves: vec![(text(), vec![(0.0, 1.0), (1.0, value), (2.0, 1e-4)]), (text(), Vec::new())],
        bands: Vec::new(),
    }
}

#[test]
fn points_have_correct_coordinates() {
    let svg = plot(&sample("a", 0.01)).svg;
    let lines = |color: &str| -> Vec<Vec<f64>> {
        let lines =
            svg.lines().filter(|line| line.starts_with("<polyline") && line.contains(color));
        lines
            .map(|line| {
                line.split('"').nth(1).unwrap().split([' ', ',']).flat_map(str::parse).collect()
            })
            .collect()
    };
    let [_legend, curve] = &lines(COLORS[0])[..] else { panic!("{svg}") };

    assert_eq!([curve[3] - curve[1], curve[5] - curve[1]], [CURVES_HEIGHT / 2.0, CURVES_HEIGHT]);
    assert!(
        svg.contains(&format!(r#"y="{:.1}" dy=".35em" class="end dim">0.01<"#, curve[3])),
        "{svg}"
    );
}

#[test]
fn labels_and_non_finite_values_are_sanitized() {
    for value in [0.0, 1.0, f64::NAN, f64::INFINITY] {
        let sample = sample("<b>\0\u{202e}\u{ffff}", value);
        for svg in [plots(&sample.title, std::slice::from_ref(&sample)).into(), plot(&sample).svg] {
            assert!(svg.contains(r"&lt;b&gt;\x00"), "{svg}");
            assert!(
                !["<b>", "\0", "\u{202e}", "\u{ffff}", "NaN", "inf"]
                    .iter()
                    .any(|bad| svg.contains(bad)),
                "{svg}"
            );
        }
    }
}
