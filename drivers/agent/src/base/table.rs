//! Plain-text tables for terminal output.

use unicode_width::UnicodeWidthStr;

/// Formats a table with aligned columns that are two spaces apart. Empty columns are omitted, and a table
/// without rows is printed as `none`.
pub(crate) fn table<const N: usize>(headers: [&str; N], rows: &[[String; N]]) -> String {
    if rows.is_empty() {
        return "none\n".to_owned();
    }

    let mut widths = headers.map(UnicodeWidthStr::width);
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.width());
        }
    }
    for (column, width) in widths.iter_mut().enumerate() {
        if rows.iter().all(|row| row[column].is_empty()) {
            *width = 0;
        }
    }

    let mut text = format_row(&headers, &widths);
    for row in rows {
        text.push_str(&format_row(&row.each_ref().map(String::as_str), &widths));
    }
    text
}

fn format_row(cells: &[&str], widths: &[usize]) -> String {
    let mut text = String::new();
    for (cell, width) in cells.iter().zip(widths).filter(|(_, width)| **width > 0) {
        text.push_str(cell);
        text.push_str(&" ".repeat(width.saturating_sub(cell.width()) + 2));
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_aligned_without_its_empty_columns() {
        let rows = [["web-1".to_owned(), "alive".to_owned()], ["x".to_owned(), "down".to_owned()]];
        assert_eq!(table(["NAME", "STATE"], &rows), "NAME   STATE\nweb-1  alive\nx      down\n");
        let rows = [["web-1".to_owned(), String::new()]];
        assert_eq!(table(["NAME", "ZONE"], &rows), "NAME\nweb-1\n", "there is no zone");
        assert_eq!(table(["NAME", "ZONE"], &[]), "none\n");
    }

    #[test]
    fn columns_are_measured_in_terminal_cells() {
        let rows = ["e\u{301}", "東京"].map(|name| [name.to_owned(), "up".to_owned()]);
        assert_eq!(table(["NAME", "STATE"], &rows), "NAME  STATE\ne\u{301}     up\n東京  up\n");
    }
}
