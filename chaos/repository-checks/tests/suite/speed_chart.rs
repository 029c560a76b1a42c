//! The README's chart shows the figures that `docs/reference/performance.md` has today.

const DOCUMENT: &str = include_str!("../../../../docs/reference/performance.md");
const CHART: &str = include_str!("../../../../docs/reference/peers-overview.svg");

#[test]
fn the_chart_has_every_ratio_of_the_published_table() {
    let (_, section) = DOCUMENT.split_once("<!-- begin bench-peers tls -->").unwrap();
    let table = section.split("\n\n").find(|part| part.starts_with('|')).unwrap();
    let rows: Vec<Vec<_>> = table.lines().map(|line| line.split('|').map(str::trim).collect()).collect();
    let column = rows[0].iter().position(|heading| *heading == "ours / best").unwrap();
    let mut published: Vec<_> = rows[2..].iter().map(|row| row[column]).collect();
    let mut drawn: Vec<_> =
        CHART.match_indices('×').filter_map(|(at, _)| CHART[..at].rsplit(['>', ' ']).next()).collect();
    published.sort_unstable();
    drawn.sort_unstable();
    assert_eq!(drawn, published, "make bench-peers MODES=tls writes both the table and the chart");
}
