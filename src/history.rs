//! Checks what clients saw, whatever store they used.

pub mod zones;
