// The drawings that kvsim makes. They are scaled to their place, but their text must stay large enough to read.
import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { useSize } from "../panels/parts";

/** The least size of any text on the page, in pixels. page.css has it as `--least`. */
const LEAST = 11.1;

interface Props {
  class: string;
  /** The left, the top, the width and the height. */
  box: [number, number, number, number];
  label: string;
  onClick?: (event: Event) => void;
  children: ComponentChildren;
}

export function Drawing({ class: name, box, label, onClick, children }: Props) {
  const frame = useRef<HTMLDivElement>(null);
  const size = useSize(frame).value;
  const [, , width, height] = box;
  const scale = Math.min(size.width / width, size.height / height) || 1;
  return (
    <div class={`frame ${name}`} ref={frame} style={{ aspectRatio: width / height, "--least": `${LEAST / scale}px` }}>
      <svg class="figure" viewBox={box.join(" ")} role="img" aria-label={label} onClick={onClick}>
        {children}
      </svg>
    </div>
  );
}

/** Shows elements of SVG. kvsim has escaped the keys in them, and the page's security policy lets no script run. */
export const Drawn = ({ svg = "", name }: { svg?: string; name?: string }) => (
  <g class={name} dangerouslySetInnerHTML={{ __html: svg }} />
);

export const RING_BOX: Props["box"] = [-205, -205, 410, 410];
