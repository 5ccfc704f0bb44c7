// Places keys on nodes, as src/ring.rs does.
import type { Member } from "../recording";
import { countWhile } from "./numbers";
import { xxh3 } from "./xxh3";

export interface Token {
  hash: bigint;
  node: string;
}

const cache = new Map<string, Token[]>();

function memberTokens([node, vnodes]: Member): Token[] {
  const id = `${vnodes} ${node}`;
  if (!cache.has(id)) {
    const name = new TextEncoder().encode(node);
    const token = (i: number) => ({ node, hash: xxh3(Uint8Array.of(...name, 0, i & 255, i >> 8)) });
    cache.set(
      id,
      Array.from({ length: vnodes }, (_, i) => token(i)),
    );
  }
  return cache.get(id)!;
}

/** Returns the tokens of all members in clockwise order. */
export const tokensOf = (members: Member[]) => members.flatMap(memberTokens).sort((a, b) => (a.hash < b.hash ? -1 : 1));

/** Finds the replicas of a hash: returns the tokens of the first `count` distinct nodes at or after it. */
export function walk(tokens: Token[], hash: bigint, count: number): Token[] {
  const first = countWhile(tokens, (token) => token.hash < hash);
  const found: Token[] = [];
  for (let i = 0; i < tokens.length && found.length < count; i++) {
    const token = tokens[(first + i) % tokens.length];
    if (!found.some(({ node }) => node === token.node)) found.push(token);
  }
  return found;
}

/** Returns the place of a hash on the ring, from 0 to 1. */
export const fractionOf = (hash: bigint) => Number(hash) / 2 ** 64;

/** Returns the parts of the ring that have a node as their first replica. */
export function rangesOf(tokens: Token[], node: string): [from: number, to: number][] {
  return tokens.flatMap((token, i) =>
    token.node === node ? [[fractionOf(tokens.at(i - 1)!.hash) - (i ? 0 : 1), fractionOf(token.hash)]] : [],
  );
}
