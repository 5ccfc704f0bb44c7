use super::*;
use crate::command::findings::{Plot, Scale};
use crate::command::render::TextStyle;

fn shown(tables: Vec<FigureTable>, plots: Vec<Plot>, style: TextStyle) -> String {
    let (headline, remarks) = ("The answer.".to_owned(), vec!["A remark.".to_owned()]);
    let mut out = TextWriter::new(style);
    text(&mut out, &Findings { headline, tables, plots, remarks, ..Findings::default() });
    String::from_utf8(out.into_bytes()).unwrap()
}

fn terminal(width: usize) -> TextStyle {
    TextStyle { terminal: true, color: false, width }
}

fn table(field: &'static str) -> FigureTable {
    let row = |(r, why)| {
        vec![
            Figure::count("hidden", "", 7),
            Figure::count("r", "R", r),
            Figure::number("", "read\np99.9 ms", 0.657 * r as f64),
            Figure::new("", "fresh at once", 0.439, "43.9 %"),
            Figure::words("", "why", why),
        ]
    };
    let rows = [(1, "reads are stale too often, and writes take longer than the limit of 20 ms"), (20, "fits\x1b")];
    FigureTable { field, title: "Quorums".to_owned(), key_columns: 1, rows: rows.map(row).into() }
}

fn lines(scale: Scale, curves: &[(&str, &[(f64, f64)])]) -> Plot {
    Plot::Lines {
        title: "chance".to_owned(),
        x_label: "seconds".to_owned(),
        scales: (Scale::Linear, scale),
        curves: curves.iter().map(|(name, points)| (name.to_string(), points.to_vec())).collect(),
        bands: Vec::new(),
    }
}

#[test]
fn long_answer_ends_with_its_headline_on_a_terminal() {
    let headlines = |tables, style| shown(vec![table("rows"); tables], vec![], style).matches("The answer.").count();
    assert_eq!(headlines(1, terminal(80)), 1);
    assert_eq!(headlines(5, terminal(80)), 2);
    assert_eq!(headlines(5, TextStyle::default()), 1);
}

fn bars(label: &str, lengths: &[f64], limit: f64) -> Plot {
    let bars = lengths.iter().map(|length| (label.to_owned(), *length, length.to_string())).collect();
    Plot::Bars { title: "share".to_owned(), bars, limit: Some((limit, format!("mean {label}"))) }
}

#[test]
fn wide_tables_wrap_or_are_cut() {
    let at = |width| shown(vec![table("rows"), FigureTable::default()], Vec::new(), terminal(width));
    insta::assert_snapshot!([80, 40].map(at).join("\n"));
}

#[test]
fn json_merges_tables_with_same_field() {
    let findings = Findings { tables: ["rows", "more", "", "rows"].map(table).into(), ..Findings::default() };
    let rows = r#"{"hidden":7,"r":1},{"hidden":7,"r":20}"#;
    let expected = format!(r#"{{"answer":"","rows":[{rows},{rows}],"more":[{rows}]}}"#);
    assert_eq!(json(&findings).to_string(), expected);
}

#[test]
fn only_first_plot_is_drawn() {
    let (slow, fast) = ([(0.0, 0.5), (20.0, 0.01), (45.0, 0.001)], [(0.0, 0.1), (30.0, 1e-5), (45.0, 0.0)]);
    let curves = [("slow", &slow[..]), ("fast", &fast), ("as fast", &fast), ("strict", &[(0.0, 0.0)])];
    let step = [(0.0, 0.0), (1.0, 0.2), (1.0, 1.0), (3.0, 1.0)];
    let plots = [
        (lines(Scale::LogPercent, &curves), 80),
        (lines(Scale::Linear, &[("lost", &step)]), 40),
        (bars("node", &[3.0, 2.0, 1.0, 0.0], 2.0), 40),
    ];
    let all = plots.map(|(plot, width)| shown(Vec::new(), vec![plot, bars("unseen", &[], 1.0)], terminal(width)));
    insta::assert_snapshot!(all.join("\n"));
}

#[test]
fn degenerate_plots_fit_and_are_escaped() {
    let label = &"\x1b[2J\n鍵".repeat(30)[..];
    for value in [0.0, 1.0, -1e-200, 1e200, f64::NAN, f64::INFINITY] {
        let mut plots = vec![bars(label, &[value; 3], value), bars("", &[1.0], value), bars("", &[], value)];
        for scale in [Scale::Linear, Scale::LogPercent] {
            plots.push(lines(scale, &[]));
            plots.push(lines(scale, &[(label, &[(value, value)])]));
            plots.push(lines(scale, &[(label, &[]), ("", &[(0.0, value), (2.0, value)])]));
        }
        for (plot, width) in plots.iter().flat_map(|plot| [(plot, 0), (plot, 40), (plot, 80)]) {
            let text = shown(Vec::new(), vec![plot.clone()], terminal(width));
            assert!(widest(text.lines()) <= width.max(30) && !text.contains('\x1b'), "{text}");
        }
    }
}

#[test]
fn color_does_not_change_text() {
    let plot = lines(Scale::Linear, &[("up", &[(0.0, 0.0), (1.0, 1.0)]), ("point", &[(0.5, 0.1)])]);
    let [plain, colored] =
        [false, true].map(|color| shown(vec![table("")], vec![plot.clone()], TextStyle { color, ..terminal(80) }));
    assert!(colored.contains("\x1b[33mb"), "{colored}");
    assert_eq!(anstream::adapter::strip_str(&colored).to_string(), plain);
}
