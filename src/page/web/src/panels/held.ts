// A slider shows the value that the viewer has chosen until kvsim has answered, or quick key presses would be lost.
import { useSignal, useSignalEffect } from "@preact/signals";
import { refusal } from "../connection";
import { controls } from "../server";

export function useHeld() {
  const held = useSignal<number>();
  /** The count of inputs that kvsim reports once it has had all of the slider's. */
  const due = useSignal(0);
  const isWaiting = () => !refusal.value && (controls.value.inputs ?? 0) < due.value;
  useSignalEffect(() => {
    if (!isWaiting()) held.value = undefined;
  });
  return {
    value: held.value,
    isWaiting,
    /** Call this with each input that is sent. */
    hold(value: number) {
      due.value = (isWaiting() ? due.value : (controls.value.inputs ?? 0)) + 1;
      held.value = value;
    },
  };
}
