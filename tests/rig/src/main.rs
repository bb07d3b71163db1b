//! The command `bruit-rig`.

fn main() -> std::process::ExitCode {
    bruit_rig::cli::main()
}
