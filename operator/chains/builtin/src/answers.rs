//! Calls several nodes concurrently without waiting for those that hang.

use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, timeout_at};

/// Returns the answers in the order of the calls, with `None` for each answer that came too late.
///
/// The deadline is set by the first answer for which `suffices` returns true, given the index of the call and
/// the answer. The other calls then get `grace` more time, or as long as that answer took if that is longer.
pub(crate) async fn gather<T>(
    calls: impl IntoIterator<Item = impl Future<Output = T>>,
    grace: Duration,
    suffices: impl Fn(usize, &T) -> bool,
) -> Vec<Option<T>> {
    let began = Instant::now();
    let mut open: FuturesUnordered<_> =
        calls.into_iter().enumerate().map(|(place, call)| async move { (place, call.await) }).collect();
    let mut answers: Vec<_> = std::iter::repeat_with(|| None).take(open.len()).collect();
    let mut deadline = None;
    loop {
        let next = match deadline {
            Some(deadline) => timeout_at(deadline, open.next()).await.unwrap_or_default(),
            None => open.next().await,
        };
        let Some((place, answer)) = next else { return answers };
        if deadline.is_none() && suffices(place, &answer) {
            deadline = Some(Instant::now() + grace.max(began.elapsed()));
        }
        answers[place] = Some(answer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hanging_node_costs_the_grace_and_a_failing_one_does_not_begin_it() {
        let began = Instant::now();
        let calls = [60_000, 0, 400, 800].map(|ms| async move {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            ms
        });
        let answers = gather(calls, Duration::from_millis(500), |_, ms| *ms > 0).await;
        assert_eq!(answers, [None, Some(0), Some(400), Some(800)]);
        assert_eq!(began.elapsed(), Duration::from_millis(900));
    }
}
