//! Compares a journal benchmark with its baseline (similar work without Chronon). The two run
//! alternately, because the speed of a shared disk changes from second to second.

/// The medians over all rounds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Paired {
    pub(super) figure: f64,
    pub(super) raw: f64,
    /// The median ratio of each result to the raw results just before and after it.
    pub(super) ratio: f64,
}

impl Paired {
    /// Measures `figure` `turns` times, and `raw` before each time and after the last.
    pub(super) fn measure(
        turns: u32,
        mut raw: impl FnMut() -> anyhow::Result<f64>,
        mut figure: impl FnMut() -> anyhow::Result<f64>,
    ) -> anyhow::Result<Self> {
        let mut limits = vec![raw()?];
        let mut figures = Vec::new();
        for _ in 0..turns {
            figures.push(figure()?);
            limits.push(raw()?);
        }
        // Each raw result gives its own ratio. If the two neighbours were averaged, one outlier
        // would distort both adjacent rounds completely.
        let around = figures.iter().zip(limits.windows(2));
        let ratios = around.flat_map(|(figure, limits)| limits.iter().map(move |raw| figure / raw)).collect();
        Ok(Self { ratio: median(ratios), figure: median(figures), raw: median(limits) })
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

#[cfg(test)]
mod tests {
    use super::Paired;

    #[test]
    fn a_few_slow_baseline_rounds_do_not_inflate_the_ratio() {
        let mut limits = [100.0, 10.0, 100.0, 100.0, 10.0, 100.0, 100.0, 10.0, 100.0, 100.0].into_iter();
        let raw = || Ok(limits.next().expect("one more than there are turns"));
        let Paired { figure, raw, ratio } = Paired::measure(9, raw, || Ok(50.0)).expect("nothing fails");
        assert_eq!([figure, raw, ratio].map(|value| format!("{value:.2}")), ["50.00", "100.00", "0.50"]);
    }
}
