//! Tests against a mock kubelet, which serves only the last two containers of a pod.

use futures::stream;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{super::mock, *};

/// The logs of a pod's containers, oldest first.
type Containers = Arc<Mutex<Vec<Vec<u8>>>>;

fn kubelet(logs: &[&[u8]]) -> (Cluster, Containers) {
    let containers: Containers = Arc::new(Mutex::new(logs.iter().map(|log| log.to_vec()).collect()));
    let served = Arc::clone(&containers);
    let cluster = mock::cluster(move |_, uri, _| {
        let served = served.lock();
        let Some(index) = served.len().checked_sub(1 + usize::from(uri.contains("previous=true"))) else {
            return mock::failure(404, "NotFound");
        };
        let stamped = |(number, line): (usize, &[u8])| {
            let at = Timestamp::new(index as i64, number as i32).unwrap();
            [format!("{at} ").as_bytes(), line].concat()
        };
        let lines: Vec<_> =
            served[index].split_inclusive(|byte| *byte == b'\n').enumerate().map(stamped).collect();
        let tail = uri.split('&').find_map(|pair| pair.strip_prefix("tailLines=")?.parse().ok());
        (200, lines[lines.len().saturating_sub(tail.unwrap_or(usize::MAX))..].concat())
    });
    (cluster, containers)
}

#[tokio::test]
async fn a_log_has_every_container_once_and_in_order() {
    let (cluster, containers) = kubelet(&[b"one\npanic: \xff"]);
    let histories = cluster.recorded_logs.begin("net");
    for exits in 1..=3 {
        containers.lock().push(format!("start {exits}\n").into_bytes());
        record(cluster.clone(), stream::iter([mock::pod(exits, true)]), Arc::clone(&histories), 100).await;
        containers.lock().last_mut().unwrap().extend(b"more\n");
    }
    let log = async |most| cluster.end_of_log("net", "v-0", most).await.unwrap();
    assert_eq!(log(100).await, b"one\npanic: \xff\nstart 1\nmore\nstart 2\nmore\nstart 3\nmore\n");
    assert_eq!(log(18).await, b"more\nstart 3\nmore\n");
    drop(histories);
    assert_eq!(log(100).await, b"start 2\nmore\nstart 3\nmore\n", "what the kubelet has kept");
}

#[tokio::test]
async fn the_log_of_a_deleted_pod_is_kept() {
    let (cluster, containers) = kubelet(&[b"bye\n"]);
    let histories = cluster.recorded_logs.begin("net");
    let mut pod = mock::pod(0, true);
    record(cluster.clone(), stream::iter([pod.clone()]), Arc::clone(&histories), 100).await;
    assert!(histories.lock().is_empty(), "a running container is not read");
    pod.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    record(cluster.clone(), stream::iter([pod]), Arc::clone(&histories), 100).await;
    containers.lock().clear();
    let log = cluster.end_of_log("net", "v-0", 100).await.unwrap();
    assert!(log.starts_with(b"bye\nnetsplit: later lines may be missing"));
    assert!(cluster.end_of_log("net", "v-1", 100).await.is_err());
}

#[tokio::test]
async fn the_limit_is_in_bytes_for_short_and_for_long_lines() {
    for text in ["short\n".repeat(20_000), format!("{}\n", "long".repeat(50_000))] {
        let log = kubelet(&[text.as_bytes()]).0.end_of_log("net", "v-0", 90_000).await.unwrap();
        assert!(log.len() == 90_000 && text.as_bytes().ends_with(&log), "{} bytes", log.len());
    }
}
