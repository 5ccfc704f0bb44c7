// The cache and the log of one node.
import { Cache, Log } from "../panels/Storage";
import { inside } from "../scene";
import { narrow } from "../view";

export const Inside = () =>
  inside.value ? (
    <figure class="inside" aria-label={`Inside ${inside.value.name}`} tabIndex={0}>
      <div>
        <Cache node={inside.value} />
      </div>
      <div>
        <Log name={inside.value.name} rows={narrow.value ? 4 : 5} />
      </div>
    </figure>
  ) : null;
