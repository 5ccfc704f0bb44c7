use super::*;
use crate::command::findings::{ErrorBar, MAX_CURVES, Plot, Scale};
use crate::command::numbers::significant;
use crate::command::render::TextStyle;

fn shown(table: Option<FigureTable>, plot: Option<Plot>, style: TextStyle) -> String {
    let (headline, remarks) = ("The answer.".to_owned(), vec!["A remark.".to_owned()]);
    let mut out = TextWriter::new(style);
    let plots = plot.into_iter().collect();
    text(&mut out, &Findings { headline, table, plots, remarks, ..Findings::default() });
    String::from_utf8(out.into_bytes()).unwrap()
}

fn terminal(width: usize) -> TextStyle {
    TextStyle { terminal: true, color: false, width }
}

fn table() -> FigureTable {
    let row = |(r, why)| {
        let read = 0.657 * r as f64;
        vec![
            Figure::count("hidden", "", 7),
            Figure::count("r", "R", r),
            Figure::new("read", "read\np99.9 ms", read, significant(read)),
            Figure::new("fresh", "fresh at once", 0.439, "43.9 %"),
            Figure::words("why", "why", why),
        ]
    };
    let rows = [
        (1, "reads are stale too often, and writes take longer than the limit of 20 ms"),
        (20, "fits\x1b"),
    ];
    FigureTable { field: "rows", rows: rows.map(row).into() }
}

fn lines(scale: Scale, curves: &[(&str, &[(f64, f64)])]) -> Plot {
    Plot {
        title: "chance".to_owned(),
        x_label: "seconds".to_owned(),
        y_scale: scale,
        curves: curves.iter().map(|(name, points)| (name.to_string(), points.to_vec())).collect(),
        ..Plot::default()
    }
}

#[test]
fn wide_tables_wrap_or_are_cut() {
    let at = |width| shown(Some(table()), None, terminal(width));
    insta::assert_snapshot!([80, 40].map(at).join("\n"));
}

#[test]
fn json_includes_columns_without_heading() {
    let object = json(&Findings { table: Some(table()), ..Findings::default() });
    assert_eq!(object["rows"][1]["r"], 20);
    assert_eq!(object["rows"][1]["hidden"], 7);
}

#[test]
fn curves_are_drawn() {
    let (slow, fast) =
        ([(0.0, 0.5), (20.0, 0.01), (45.0, 0.001)], [(0.0, 0.1), (30.0, 1e-5), (45.0, 0.0)]);
    let curves = [("slow", &slow[..]), ("fast", &fast), ("as fast", &fast)];
    let step = [(0.0, 0.0), (1.0, 0.2), (1.0, 1.0), (3.0, 1.0)];
    let plots = [(lines(Scale::Log, &curves), 80), (lines(Scale::Linear, &[("lost", &step)]), 40)];

    let all = plots.map(|(plot, width)| shown(None, Some(plot), terminal(width)));
    insta::assert_snapshot!(all.join("\n"));
}

/// Returns curves with a point at each name, and error bars of a quarter of its value.
fn named(names: &[&str], curves: &[&[f64]]) -> Plot {
    let places = (0..).map(|nth| (f64::from(nth) + 0.5) / names.len() as f64);
    let x_ticks = places.clone().zip(names.iter().map(|name| name.to_string())).collect();
    let mut plot = Plot { x_ticks, ..lines(Scale::Linear, &[]) };
    for (curve, values) in curves.iter().enumerate() {
        let points: Vec<_> = places.clone().zip(values.iter().copied()).collect();
        let bar = |&(x, y): &(f64, f64)| ErrorBar { curve, x, low: 0.75 * y, high: 1.25 * y };
        plot.error_bars.extend(points.iter().map(bar));
        plot.curves.push((format!("write = {curve}"), points));
    }
    plot
}

#[test]
fn names_and_error_bars_are_drawn() {
    let numbers: Vec<String> = (1..=100).map(|number| number.to_string()).collect();
    let numbers: Vec<&str> = numbers.iter().map(String::as_str).collect();
    let roots: Vec<f64> = (1..=100).map(|number| f64::from(number).sqrt()).collect();
    let plots = [
        (named(&["10", "100", "1000"], &[&[1.0, 4.0, 9.0], &[1.0, 2.0, 7.0]]), 80),
        (named(&["一つ", "二つ", "三つ", "四つ"], &[&[3.0, 4.0, f64::NAN, 2.0]]), 40),
        (named(&["lan", "uniform:1,3", "pareto:1,1.5", "exp:1"], &[&[1.0; 4]]), 40),
        (named(&["a name that is much too long for its axis"], &[&[0.0][..]; MAX_CURVES]), 40),
        (Plot { error_bars: Vec::new(), ..named(&numbers, &[&roots]) }, 40),
    ];

    let all = plots.map(|(plot, width)| shown(None, Some(plot), terminal(width)));
    insta::assert_snapshot!(all.join("\n"));
}

#[test]
fn degenerate_plots_fit_and_are_escaped() {
    let label = &"\x1b[2J\n鍵".repeat(30)[..];
    for value in [0.0, 1.0, -1e-200, 1e200, f64::NAN, f64::INFINITY] {
        let mut plots = Vec::new();
        for scale in [Scale::Linear, Scale::Log] {
            plots.push(lines(scale, &[]));
            plots.push(lines(scale, &[(label, &[(value, value)])]));
            plots.push(lines(scale, &[(label, &[]), ("", &[(0.0, value), (2.0, value)])]));
        }

        for names in [1, 2, 100] {
            plots.push(named(&vec![label; names], &[&vec![value; names][..]; MAX_CURVES]));
        }

        for (plot, width) in plots.iter().flat_map(|plot| [(plot, 0), (plot, 40), (plot, 80)]) {
            let text = shown(None, Some(plot.clone()), terminal(width));
            assert!(widest(text.lines()) <= width.max(30), "{text}");
            assert!(!text.contains('\x1b'), "{text}");
        }
    }
}

#[test]
fn color_does_not_change_text() {
    let plot = lines(Scale::Linear, &[("up", &[(0.0, 0.0), (1.0, 1.0)]), ("point", &[(0.5, 0.1)])]);
    let [plain, colored] = [false, true]
        .map(|color| shown(Some(table()), Some(plot.clone()), TextStyle { color, ..terminal(80) }));

    assert!(colored.contains("\x1b[33mb"), "{colored}");
    assert_eq!(anstream::adapter::strip_str(&colored).to_string(), plain);
}
