//! The program `kvsim`. Its code is in the library, in `src/cli.rs`.

/// Many threads allocate values of some hundred bytes. The system's allocator spreads those over
/// small pages.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    kvsim::cli::main()
}
