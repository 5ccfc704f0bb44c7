//! The picture of the ring. The page and `save FILE.svg` show the same drawings, with the styles of
//! `ring/ring.css`.
//!
//! Each module draws one part:
//!
//! - `file`: whole files.
//! - `movement`, `strip`, `flow`: a join or a removal: the keys that move, the reason, and ribbons
//!   between nodes.
//! - `walk`: the path from a key to its replicas, with a magnifier if it is short.
//! - `dial`: the ring itself: an arc and a bead for each token, and a dot for each key.
//! - `drawing`: shapes and text.
//!
//! The centre of the ring is (0, 0), and everything on it lies within 205 units. Token 0 is at the
//! top.

pub mod dial;
mod drawing;
pub mod file;
mod flow;
pub mod movement;
mod strip;
#[cfg(test)]
mod tests;
pub mod walk;
