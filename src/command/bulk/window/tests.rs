use kvsim_sim::api::{Scanned, WriteReport};

use super::*;

/// A backend that records the size of each batch.
#[derive(Default)]
struct BatchSizes {
    sizes: Vec<usize>,
    is_stopped: bool,
}

impl Backend for BatchSizes {
    fn call(&mut self, _: KeyRequest) -> Result<OpReport, Error> {
        panic!("a put was sent outside a batch")
    }

    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        panic!("puts need no scan")
    }

    fn must_stop(&mut self) -> bool {
        self.is_stopped
    }

    fn max_batch(&mut self) -> usize {
        3
    }

    fn call_batch(&mut self, requests: Vec<KeyRequest>) -> Vec<Result<OpReport, Error>> {
        self.sizes.push(requests.len());
        requests.iter().map(|_| Ok(OpReport::Written(WriteReport::default()))).collect()
    }
}

impl CommandBackend for BatchSizes {}

/// Puts one key for each letter, and returns the sizes of the batches.
fn batch_sizes(keys: &str, value_bytes: usize) -> Vec<usize> {
    let mut backend = BatchSizes::default();
    let mut puts = PutWindow::default();
    let value = vec![0; value_bytes];
    for (number, key) in (1..).zip(keys.bytes()) {
        assert!(puts.put(&mut backend, number, &[key], &value, &RequestOptions::default()).is_ok());
    }
    assert!(puts.finish(&mut backend).is_ok());
    backend.sizes
}

#[test]
fn batch_is_limited_by_count_and_size() {
    assert_eq!(batch_sizes("abcde", 1), [3, 2]);
    assert_eq!(batch_sizes("abcde", MAX_BYTES / 2), [2, 2, 1]);
}

#[test]
fn skipped_rows_count_only_behind_acknowledged_puts() {
    for (is_stopped, rows) in [(false, 4), (true, 1)] {
        let mut backend = BatchSizes { is_stopped, ..BatchSizes::default() };
        let mut puts = PutWindow::default();
        puts.skip(1);
        assert!(puts.put(&mut backend, 2, b"a", b"v", &RequestOptions::default()).is_ok());
        puts.skip(3);
        puts.skip(4);
        assert!(puts.finish(&mut backend).is_ok());
        assert_eq!((puts.acknowledged, puts.last_number), (rows, rows));
    }
}
