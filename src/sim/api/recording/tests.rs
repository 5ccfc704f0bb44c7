mod typescript;

use ts_rs::{Config, TS};

use super::*;

/// A derive would require `T: TS`, but every `T` is serialized as a string.
impl<T> TS for AsText<T> {
    type WithoutGenerics = Self;
    type OptionInnerType = Self;

    fn name(config: &Config) -> String {
        String::name(config)
    }

    fn inline(config: &Config) -> String {
        String::inline(config)
    }
}

#[test]
fn page_types_are_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../page/web/src/events.ts");
    typescript::assert_up_to_date::<(Recording, RecordingHeader, Pulse, TrafficSecond)>(path, "");
}
