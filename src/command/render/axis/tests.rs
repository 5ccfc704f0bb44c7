use super::*;

fn ticks(scale: Scale, values: &[f64]) -> String {
    let labels = Axis::new(scale, values, 6).labels();
    labels.into_iter().map(|(_, label)| label).collect::<Vec<_>>().join("|")
}

#[test]
fn ticks_are_round() {
    assert_eq!(ticks(Scale::Linear, &[0.03, 0.1 + 0.2]), "0|0.05|0.1|0.15|0.2|0.25|0.3");
    assert_eq!(ticks(Scale::Linear, &[-1_500.0, 2_700.0]), "-2,000|-1,000|0|1,000|2,000|3,000");
    assert_eq!(ticks(Scale::Linear, &[1.0, 3.0]), "1|2|3", "there are no half nodes");
    assert_eq!(ticks(Scale::Log, &[16.0, 64.0]), "10|20|50|100");
    assert_eq!(ticks(Scale::Log, &[0.01, 1e5]), "0.01|1|100|10,000|1,000,000");
}

#[test]
fn extreme_values_get_distinct_ticks() {
    let values = [
        0.0,
        1.0,
        1.0 + 1e-15,
        1.000_001,
        -7.0,
        5e-324,
        1e-280,
        1e280,
        f64::MAX,
        f64::INFINITY,
        f64::NAN,
    ];
    for scale in [Scale::Linear, Scale::Log] {
        for (a, b, steps) in
            values.iter().flat_map(|a| values.iter().flat_map(|b| [(*a, *b, 0), (*a, *b, 9)]))
        {
            let curves = vec![(String::new(), vec![(a, a), (b, b)])];
            let plot = Plot { y_scale: scale, curves, ..Plot::default() };
            let layout = PlotLayout::new(&plot, steps);

            for ticks in [&layout.x_ticks, &layout.y_ticks] {
                assert!((2..=10).contains(&ticks.len()), "{a} {b} {layout:?}");
                assert!(ticks.is_sorted_by(|a, b| a.0 < b.0), "{a} {b} {layout:?}");
                assert!(ticks.windows(2).all(|pair| pair[0].1 != pair[1].1), "{a} {b} {layout:?}");
            }
            assert!(
                layout.curves[0].1.iter().flatten().all(|(x, y)| (x + y).is_finite()),
                "{a} {b} {layout:?}"
            );
        }
    }
}

/// A line across an outage would show latencies where no request has succeeded.
#[test]
fn missing_values_leave_a_gap() {
    let curves = vec![(
        String::new(),
        vec![(0.0, 1.0), (1.0, 1.0), (2.0, f64::NAN), (3.0, 1.0), (4.0, f64::NAN)],
    )];
    let layout = PlotLayout::new(&Plot { curves, ..Plot::default() }, 4);
    assert_eq!(layout.curves[0].1, [vec![(0.0, 1.0), (0.25, 1.0)], vec![(0.75, 1.0)]]);
}
