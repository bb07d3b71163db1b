//! Builds the simulator for WebAssembly, and writes the page `docs/playground.html` with it.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use bruit_playground::{PAGE_MAX, pack};

const TARGET: &str = "wasm32-unknown-unknown";
const FRAME: &str = include_str!("../page/page.html");
const STYLE: &str = concat!(include_str!("../../test/src/report/page.css"), include_str!("../page/page.css"));
const UNPACK: &str = include_str!("../page/unpack.js");
const EXAMPLE: &str = include_str!("../../tests/playground/example.rs");
const PROGRAM: &str = concat!(
    include_str!("../../test/src/report/draw.js"),
    include_str!("../page/ask.js"),
    include_str!("../page/columns.js"),
    include_str!("../page/map.js"),
    include_str!("../page/page.js"),
);

fn main() -> Result<(), Box<dyn Error>> {
    let here = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let module = fs::read(build(&here)?)?;
    let manifest = fs::read_to_string(here.join("../../Cargo.toml"))?;
    let version = manifest.lines().find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'));

    // This script cannot be packed, so omit its comments and indentation.
    let unpack: Vec<&str> =
        UNPACK.lines().map(str::trim_start).filter(|line| !line.starts_with("/**")).collect();
    let page = FRAME
        .replace("{{unpack}}", &unpack.join("\n"))
        .replace("{{version}}", version.ok_or("Cargo.toml contains no version")?)
        .replace("{{example}}", &EXAMPLE.replace('&', "&amp;").replace('<', "&lt;"))
        .replace("{{style}}", &pack(STYLE.as_bytes())?)
        .replace("{{program}}", &pack(PROGRAM.as_bytes())?)
        .replace("{{module}}", &pack(&module)?);
    if page.len() > PAGE_MAX {
        return Err(format!("page too large: {} bytes, the limit is {PAGE_MAX}", page.len()).into());
    }
    let path = here.join("../../docs").canonicalize()?.join("playground.html");
    fs::write(&path, &page)?;
    println!("{}: {} bytes; the unpacked module is {} bytes", path.display(), page.len(), module.len());
    Ok(())
}

/// Builds the module with the cargo that runs this program, and returns its path.
fn build(here: &Path) -> Result<PathBuf, Box<dyn Error>> {
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let target = match env::var_os("CARGO_TARGET_DIR") {
        Some(folder) => env::current_dir()?.join(folder),
        None => here.join("target"),
    };
    // The linker leaves five bytes for each number of a function, unless it is told otherwise.
    let short = "-Clink-args=--compress-relocations --strip-all";
    let build = ["rustc", "--release", "--example", "module", "--target", TARGET, "--", short];
    let status = Command::new(cargo)
        .args(build)
        .current_dir(here)
        .env("CARGO_TARGET_DIR", &target)
        .env("CARGO_ENCODED_RUSTFLAGS", path_flags(here)?)
        .status()?;
    if !status.success() {
        return Err(
            format!("cannot build the module; install its target with: rustup target add {TARGET}").into()
        );
    }
    Ok(target.join(TARGET).join("release/examples/module.wasm"))
}

/// Returns the compiler flags that remove this machine's directories from the panic messages in the module.
fn path_flags(here: &Path) -> Result<String, Box<dyn Error>> {
    let default_home = || env::home_dir().map(|home| home.join(".cargo"));
    let cargo_home = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(default_home);
    let registries = cargo_home.and_then(|home| fs::read_dir(home.join("registry/src")).ok());

    let mut directories = vec![here.join("../..").canonicalize()?];
    for registry in registries.into_iter().flatten() {
        directories.push(registry?.path());
    }

    let flag = |directory: &PathBuf| format!("--remap-path-prefix={}=", directory.display());
    Ok(directories.iter().map(flag).collect::<Vec<_>>().join("\x1f"))
}
