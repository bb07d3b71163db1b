//! The terminal of `bruit top`, which shows lines of styled text.

use std::io::{self, BufWriter, Write, stdout};
use std::panic;

use crossterm::style::{PrintStyledContent, StyledContent};
use crossterm::terminal::{self, Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen};
use crossterm::{cursor, execute, queue};
use unicode_width::UnicodeWidthChar;

pub(super) type Line = Vec<StyledContent<String>>;

/// The size of the screen, in cells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) width: usize,
    pub(super) height: usize,
}

/// The terminal in raw mode, with its alternate screen. Dropping it restores both.
#[derive(Default)]
pub(super) struct Terminal {
    size: Size,
    shown: Vec<Line>,
}

impl Terminal {
    pub(super) fn open() -> io::Result<Self> {
        // The message of a panic would vanish with the alternate screen.
        let print_panic = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            restore();
            print_panic(panic);
        }));

        terminal::enable_raw_mode()?;
        let terminal = Self::default();
        execute!(stdout(), EnterAlternateScreen, cursor::Hide)?;
        Ok(terminal)
    }

    /// Shows one line in each row. Writes only the lines that have changed, so that the screen does not flicker.
    pub(super) fn draw(&mut self, render: impl FnOnce(Size) -> Vec<Line>) -> io::Result<()> {
        let (width, height) = terminal::size()?;
        let size = Size { width: width.into(), height: height.into() };
        if size != self.size {
            self.size = size;
            self.shown.clear();
        }

        let lines = render(size);
        let mut out = BufWriter::new(stdout());
        for (row, line) in (0..height).zip(&lines) {
            if self.shown.get(usize::from(row)) == Some(line) {
                continue;
            }
            queue!(out, cursor::MoveTo(0, row), Clear(ClearType::CurrentLine))?;
            for span in line {
                queue!(out, PrintStyledContent(span.clone()))?;
            }
        }
        self.shown = lines;
        out.flush()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        restore();
    }
}

/// Ignores errors, because the terminal may have been closed.
fn restore() {
    let _ = terminal::disable_raw_mode();
    let _ = execute!(stdout(), LeaveAlternateScreen, cursor::Show);
}

/// Returns the longest start of `text` that fits into `room` cells, and subtracts its width.
pub(super) fn take_cells(text: &str, room: &mut usize) -> String {
    let fits = |character: &char| {
        let left = room.checked_sub(character.width().unwrap_or(0));
        left.map(|left| *room = left).is_some()
    };
    text.chars().take_while(fits).collect()
}
