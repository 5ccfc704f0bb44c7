#[path = "../../../sim/api/recording/tests/typescript.rs"]
mod typescript;

use super::*;
use crate::engine::live::messages::ErrorReply;
use crate::page::Update;

#[test]
fn page_types_are_up_to_date() {
    typescript::assert_up_to_date::<(
        PageData,
        Update,
        Preview,
        Completion,
        ErrorReply,
        PastMoment,
        SeenStep,
        OtherRing,
    )>(
        concat!(env!("CARGO_MANIFEST_DIR"), "/src/page/web/src/messages.ts"),
        "import type { PlotImage, Recording, TimedEvent, TrafficSecond } from \"./events\";\n",
    );
}
