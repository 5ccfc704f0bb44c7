use super::*;
use crate::command::findings::{Plot, Scale};
use crate::command::render::TextStyle;

fn shown(table: Option<FigureTable>, plot: Option<Plot>, style: TextStyle) -> String {
    let (headline, remarks) = ("The answer.".to_owned(), vec!["A remark.".to_owned()]);
    let mut out = TextWriter::new(style);
    text(&mut out, &Findings { headline, table, plot, remarks, ..Findings::default() });
    String::from_utf8(out.into_bytes()).unwrap()
}

fn terminal(width: usize) -> TextStyle {
    TextStyle { terminal: true, color: false, width }
}

fn table() -> FigureTable {
    let row = |(r, why)| {
        vec![
            Figure::count("hidden", "", 7),
            Figure::count("r", "R", r),
            Figure::number("read", "read\np99.9 ms", 0.657 * r as f64),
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
        bands: Vec::new(),
    }
}

#[test]
fn long_answer_ends_with_its_headline_on_a_terminal() {
    let headlines = |plot, style| shown(Some(table()), plot, style).matches("The answer.").count();
    let plot = Some(lines(Scale::Linear, &[]));

    assert_eq!(headlines(None, terminal(80)), 1);
    assert_eq!(headlines(plot.clone(), terminal(80)), 2);
    assert_eq!(headlines(plot, TextStyle::default()), 1);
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
