//! The command `bruit-sim`.

fn main() -> std::process::ExitCode {
    bruit_sim::cli::main()
}
