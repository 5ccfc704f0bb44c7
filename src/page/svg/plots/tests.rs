use std::slice::from_ref;

use super::*;
use crate::command::findings::{ErrorBar, Scale};

fn sample(label: &str, value: f64) -> Plot {
    let text = || label.to_owned();
    Plot {
        title: text(),
        x_label: text(),
        y_scale: Scale::Log,
        curves: vec![(text(), vec![(0.0, 1.0), (1.0, value), (2.0, 1e-4)]), (text(), Vec::new())],
        ..Plot::default()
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

/// Returns the numbers of an attribute, for each element that contains `part`.
fn numbers(svg: &str, part: &str, attribute: &str) -> Vec<Vec<f64>> {
    let parse = |line: &str| {
        let (_, rest) = line.split_once(&format!(" {attribute}=\"")).unwrap();
        let value = rest.split('"').next().unwrap();
        value.split(|c: char| c != '.' && !c.is_ascii_digit()).flat_map(str::parse).collect()
    };
    svg.lines().filter(|line| line.contains(part)).map(parse).collect()
}

#[test]
fn error_bar_spans_its_range_above_its_name() {
    let svg = plot(&Plot {
        title: "p99 (ms)".to_owned(),
        x_ticks: vec![(0.0, "one".to_owned()), (1.0, "all".to_owned())],
        curves: vec![(String::new(), vec![(0.0, 1.0), (1.0, 3.0)])],
        error_bars: vec![ErrorBar { curve: 0, x: 1.0, low: 2.0, high: 5.0 }],
        ..Plot::default()
    })
    .svg;

    let at = |label: &str, attribute| numbers(&svg, &format!(">{label}<"), attribute)[0][0];
    let [bar] = &numbers(&svg, "error-bar", "d")[..] else { panic!("{svg}") };
    assert_eq!(bar[..3], [at("all", "x"), at("2", "y"), at("5", "y")]);
    let (_, rotated) = svg.split_once("rotate(-90").unwrap();
    assert!(rotated.lines().nth(1).unwrap().contains(">p99 (ms)<"), "{svg}");
}

#[test]
fn long_legend_wraps() {
    let name = |nth| format!("latency = lognormal:1,0.{nth}");
    let curves = (0..MAX_CURVES).map(|nth| (name(nth), vec![(0.0, 1.0)])).collect();
    let svg = plot(&Plot { curves, ..Plot::default() }).svg;

    let starts = numbers(&svg, "lognormal", "x").concat();
    assert_eq!(starts.len(), MAX_CURVES);
    assert!(starts.iter().all(|x| x + width([&name(0)]) <= RIGHT), "{svg}");
}

#[test]
fn labels_and_non_finite_values_are_sanitized() {
    for value in [0.0, 1.0, f64::NAN, f64::INFINITY] {
        let mut sample = sample("<b>\0\u{202e}\u{ffff}", value);
        sample.x_ticks = [0.0, 0.5, 1.0].map(|place| (place, sample.title.clone())).into();
        sample.error_bars = vec![ErrorBar { curve: 0, x: 1.0, low: -value, high: value }];
        let sheet = plots(&sample.title, from_ref(&sample), from_ref(&sample.title));
        for svg in [sheet.into(), plot(&sample).svg] {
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
