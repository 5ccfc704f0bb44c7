//! Tests for the text and code of storage errors. The tests of WAL, recovery and directory trigger
//! the errors themselves.

use super::*;

fn file() -> String {
    "node1/00000000000000000001.wal".to_owned()
}

fn directory() -> String {
    "./kvsim-data".to_owned()
}

#[test]
fn error_messages_are_pinned() {
    let why = "the record's checksum does not match".to_owned();
    let denied = "Permission denied (os error 13)".to_owned();

    insta::assert_snapshot!(
        StorageError::Damaged { file: file(), offset: 4_096, why: why.clone() },
        @"KV-E101 node1/00000000000000000001.wal is corrupt at byte 4096 (the record's checksum \
          does not match)"
    );

    insta::assert_snapshot!(
        StorageError::DamagedFormat { file: "FORMAT".to_owned() },
        @"KV-E101 FORMAT is corrupt; nothing was changed"
    );

    insta::assert_snapshot!(
        StorageError::MissingSegment { directory: "node1".to_owned(), after: 5 },
        @"KV-E102 the log of node1 is missing a segment after record 5; nothing was changed"
    );

    insta::assert_snapshot!(
        StorageError::SegmentReplaced { directory: "node1".to_owned(), segment: 16 },
        @"KV-E102 segment 16 of node1 was replaced by compaction"
    );

    insta::assert_snapshot!(
        StorageError::Foreign { file: file() },
        @"KV-E103 'node1/00000000000000000001.wal' is not a kvsim log file"
    );

    insta::assert_snapshot!(
        StorageError::Newer { file: file(), found: 2, known: 1 },
        @"KV-E104 node1/00000000000000000001.wal has format version 2, but this kvsim supports \
          only up to 1"
    );

    insta::assert_snapshot!(
        StorageError::OtherNode { file: file(), found: 1, expected: 2 },
        @"KV-E105 node1/00000000000000000001.wal belongs to another log (its id is \
          0000000000000001, not 0000000000000002)"
    );

    insta::assert_snapshot!(
        StorageError::OtherClock { directory: directory(), is_simulated: true },
        @"KV-E106 ./kvsim-data holds a simulated cluster"
    );

    insta::assert_snapshot!(
        StorageError::BadCompaction { file: file(), offset: 64, why },
        @"KV-E107 the compacted segment node1/00000000000000000001.wal is corrupt at byte 64 (the \
          record's checksum does not match); nothing was changed"
    );

    insta::assert_snapshot!(
        StorageError::InUse { directory: directory(), pid: Some(4_711) },
        @"KV-E110 ./kvsim-data is in use by process 4711"
    );

    insta::assert_snapshot!(
        StorageError::InUse { directory: directory(), pid: None },
        @"KV-E110 ./kvsim-data is in use by another process"
    );

    insta::assert_snapshot!(
        StorageError::DiskFull { file: file() },
        @"KV-E120 the disk is full (node1/00000000000000000001.wal), so the write is not \
          acknowledged and the log is read-only"
    );

    insta::assert_snapshot!(
        StorageError::FlushFailed {
            file: file(),
            why: "Input/output error (os error 5)".to_owned(),
        },
        @"KV-E121 writing node1/00000000000000000001.wal failed (Input/output error (os error 5)), \
          so the write is not acknowledged and the log has stopped"
    );

    insta::assert_snapshot!(
        StorageError::Permission { path: directory(), why: denied },
        @"KV-E122 cannot access ./kvsim-data (Permission denied (os error 13))"
    );

    insta::assert_snapshot!(
        StorageError::NoRoom { path: directory() },
        @"KV-E120 cannot create ./kvsim-data because the disk is full; nothing was changed"
    );

    insta::assert_snapshot!(
        StorageError::NotMade {
            path: directory(),
            why: "No such file or directory (os error 2)".to_owned(),
        },
        @"KV-E122 cannot create ./kvsim-data (No such file or directory (os error 2))"
    );

    insta::assert_snapshot!(
        StorageError::NoFormat { directory: directory() },
        @"KV-E103 ./kvsim-data holds logs but no FORMAT file"
    );

    insta::assert_snapshot!(
        StorageError::AllWalsGone { directory: directory() },
        @"KV-E102 all logs in ./kvsim-data are missing; nothing was changed"
    );

    insta::assert_snapshot!(
        StorageError::RecordTooLarge { len: 40_000_000, max: 33_554_432 },
        @"KV-E131 the record is too large (40000000 bytes, the limit is 33554432)"
    );

    insta::assert_snapshot!(
        StorageError::Contradiction {
            setting: "replicas",
            given: 2,
            kept: 3,
            directory: directory(),
        },
        @"KV-E140 ./kvsim-data was created with replicas = 3, not 2"
    );
}

#[test]
fn io_error_kinds_map_to_codes() {
    let code = |kind: io::ErrorKind| {
        let error = io::Error::from(kind);
        (
            StorageError::writing("f", &error).code().name(),
            StorageError::reading("f", 0, &error).code().name(),
        )
    };
    assert_eq!(code(io::ErrorKind::StorageFull), ("KV-E120", "KV-E123"));
    assert_eq!(code(io::ErrorKind::QuotaExceeded), ("KV-E120", "KV-E123"));
    assert_eq!(code(io::ErrorKind::PermissionDenied), ("KV-E122", "KV-E122"));
    assert_eq!(code(io::ErrorKind::ReadOnlyFilesystem), ("KV-E122", "KV-E123"));
    assert_eq!(code(io::ErrorKind::UnexpectedEof), ("KV-E121", "KV-E101"));
    assert_eq!(code(io::ErrorKind::Other), ("KV-E121", "KV-E123"));
}

/// No log exists yet during creation, so the message must not say that a log is read-only or has
/// stopped.
#[test]
fn creation_errors_have_own_messages() {
    let text =
        |kind: io::ErrorKind| StorageError::creating("d/LOCK", &io::Error::from(kind)).to_string();
    assert!(
        text(io::ErrorKind::StorageFull)
            .starts_with("KV-E120 cannot create d/LOCK because the disk is full; ")
    );
    assert!(text(io::ErrorKind::NotFound).starts_with("KV-E122 cannot create d/LOCK ("));
    assert!(text(io::ErrorKind::PermissionDenied).starts_with("KV-E122 cannot access d/LOCK ("));
}
