//! Calculates the column widths of a table.

/// Spaces after each column.
pub const GAP: usize = 2;
/// Minimum width of a column whose contents are wider.
const WIDTH_MIN: usize = 16;

/// Calculates column widths for a terminal of `width`. `natural_widths` are the widths of the
/// contents. Narrow columns get their natural width; wider columns share the rest. Returns `None`
/// if columns would be too narrow to read.
pub fn column_widths(natural_widths: &[usize], width: usize) -> Option<Vec<usize>> {
    let mut rest = width.checked_sub(GAP * natural_widths.len().saturating_sub(1))?;
    let least: usize = natural_widths.iter().map(|width| (*width).min(WIDTH_MIN)).sum();
    if least > rest {
        return None;
    }
    let mut widths = vec![0; natural_widths.len()];
    let mut shortest_first: Vec<usize> = (0..natural_widths.len()).collect();
    shortest_first.sort_by_key(|column| natural_widths[*column]);
    for (index, column) in shortest_first.into_iter().enumerate() {
        let share = rest / (natural_widths.len() - index);
        widths[column] = natural_widths[column].min(share);
        rest -= widths[column];
    }
    Some(widths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn narrow_columns_keep_their_width_and_wide_ones_share_the_rest() {
        for (natural_widths, width, expect) in [
            (&[3, 5][..], 80, Some(vec![3, 5])),
            (&[3, 100], 80, Some(vec![3, 75])),
            (&[100, 3, 100], 80, Some(vec![36, 3, 37])),
            (&[100; 4], 80, Some(vec![18, 18, 19, 19])),
            (&[100; 5], 80, None),
            (&[8; 9], 80, None),
            (&[8; 8], 80, Some(vec![8; 8])),
            (&[], 80, Some(vec![])),
        ] {
            let found = column_widths(natural_widths, width);
            assert_eq!(found, expect, "{natural_widths:?} in {width}");
            let sum = found.map_or(0, |widths| widths.iter().sum::<usize>() + GAP * widths.len());
            assert!(sum <= width + GAP);
        }
    }
}
