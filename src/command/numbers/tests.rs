use super::*;

#[test]
fn numbers_are_grouped() {
    let all = [0, 7, 999, 1_000, 12_345, 1_234_567, u64::MAX].map(grouped);
    assert_eq!(
        all,
        ["0", "7", "999", "1,000", "12,345", "1,234,567", "18,446,744,073,709,551,615"]
    );
    assert_eq!(counted(1, "copy"), "1 copy");
    assert_eq!(counted(0, "copy"), "0 copies");
    assert_eq!(counted(2_154, "key"), "2,154 keys");
}

#[test]
fn formats_sizes_and_times() {
    let sizes =
        [0, 1, 999, 1_000, 1_250, 20_400, 999_499, 999_500, 1_200_000, 3_000_000_000].map(bytes);
    assert_eq!(
        sizes,
        [
            "0 bytes",
            "1 byte",
            "999 bytes",
            "1.0 KB",
            "1.3 KB",
            "20 KB",
            "999 KB",
            "1.0 MB",
            "1.2 MB",
            "3.0 GB"
        ]
    );

    let times = [0, 500, 1_000, 1_349, 412_000, 999_949, 999_999, 2_500_000]
        .map(|us| timespan(Duration::from_micros(us)));
    assert_eq!(
        times,
        ["0 µs", "500 µs", "1.0 ms", "1.3 ms", "412.0 ms", "999.9 ms", "0.999 s", "2.500 s"]
    );
    assert_eq!(clock(Time(412_999)), "0.412 s", "a clock does not run ahead");
}

#[test]
fn undefined_ratio_is_zero_percent() {
    assert_eq!(share(0, 0), "0.0%");
    assert_eq!(share(2_154, 9_000), "23.9%");
    assert_eq!(percent(f64::NAN), "0.0%");
}

#[test]
fn rounds_to_three_significant_digits() {
    let numbers = [
        0.0, -0.0, 0.657, -45.54, 1.0, 0.9994, 0.9996, 9.996, 99.94, 99.96, 1_364.4, 1e-4,
        7.354e-12, 1e15,
    ];
    let expected = "0 0 0.657 -45.5 1.00 0.999 1.00 10.0 99.9 100 1,364 0.000100 7.35e-12 1.00e15";
    assert_eq!(numbers.map(significant).join(" "), expected);
    assert_eq!([f64::NAN, f64::NEG_INFINITY].map(significant), ["NaN", "-inf"]);
}
