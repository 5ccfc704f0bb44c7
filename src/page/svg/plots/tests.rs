use super::*;
use crate::command::findings::Scale;

fn sample(label: &str, value: f64) -> Findings {
    let text = || label.to_owned();
    let lines = Plot::Lines {
        title: text(),
        x_label: text(),
        scales: (Scale::Linear, Scale::LogPercent),
        curves: vec![(text(), vec![(0.0, 1.0), (1.0, value), (2.0, 1e-4)]), (text(), Vec::new())],
        bands: Vec::new(),
    };
    let bars = vec![(text(), value, text()), (text(), 2.0 * value, text())];
    let plots = vec![lines, Plot::Bars { title: text(), bars, limit: Some((value, text())) }];
    Findings { headline: text(), plots, ..Findings::default() }
}

#[test]
fn points_and_bars_have_correct_coordinates() {
    let svg = findings(&sample("a", 0.01));
    let lines = |color: &str| -> Vec<Vec<f64>> {
        let lines = svg.lines().filter(|line| line.starts_with("<polyline") && line.contains(color));
        lines.map(|line| line.split('"').nth(1).unwrap().split([' ', ',']).flat_map(str::parse).collect()).collect()
    };
    let [_legend, curve, short, long] = &lines(COLORS[0])[..] else { panic!("{svg}") };
    assert_eq!([curve[3] - curve[1], curve[5] - curve[1]], [CURVES_HEIGHT / 2.0, CURVES_HEIGHT]);
    assert!(svg.contains(&format!(r#"y="{:.1}" dy=".35em" class="end dim">1 %<"#, curve[3])), "{svg}");
    assert_eq!(2.0 * (short[2] - short[0]), long[2] - long[0]);
    assert_eq!(lines(INK)[0][0], short[2], "the limit");
    assert_eq!(lines(COLORS[1]).pop().unwrap(), [short[2], long[1], long[2], long[1]], "the part over the limit");
}

#[test]
fn labels_and_non_finite_values_are_sanitized() {
    for value in [0.0, 1.0, f64::NAN, f64::INFINITY] {
        let sample = sample("<b>\0\u{202e}\u{ffff}", value);
        for svg in [findings(&sample).into(), plot(&sample.plots[0]).svg, plot(&sample.plots[1]).svg] {
            assert!(svg.contains(r"&lt;b&gt;\x00"), "{svg}");
            assert!(!["<b>", "\0", "\u{202e}", "\u{ffff}", "NaN", "inf"].iter().any(|bad| svg.contains(bad)), "{svg}");
        }
    }
}
