use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use proptest::prelude::*;

use super::*;

pub(super) type Model = BTreeMap<Vec<u8>, Bytes>;

#[derive(Clone, Debug)]
enum Step {
    Put(Vec<u8>, u8),
    Delete(Vec<u8>),
    Flush,
    Reopen,
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    (Keyspace::Lane as u8..=Keyspace::Worker as u8, 0..6_u8, prop_oneof![Just(1), Just(20)])
        .prop_map(|(tag, byte, length)| [vec![tag], vec![byte; length]].concat())
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (key(), any::<u8>()).prop_map(|(key, value)| Step::Put(key, value)),
        20 => key().prop_map(Step::Delete),
        2 => Just(Step::Flush),
        1 => Just(Step::Reopen),
    ]
}

pub(super) fn all_rows(db: &Db) -> Model {
    db.read_all(|| {}, |rows| rows.collect::<Result<_, _>>()).expect("the rows are readable")
}

fn check_reads(db: &Db, model: &Model, key: &[u8]) {
    assert_eq!(db.get(key).expect("the row is readable").as_ref(), model.get(key));
    let of_type = model.clone().into_iter().filter(|(other, _)| other[0] == key[0]);
    let of_type: Vec<_> = of_type.collect();
    let after = of_type.iter().filter(|(other, _)| &other[..] >= key);
    let found = db
        .range(key, &[key[0], 255, 255, 255], Direction::Forward, usize::MAX, 3)
        .expect("the rows are readable");
    assert!(found.iter().eq(after.take(3)), "{found:?}");
    let before = of_type.iter().rev().filter(|(other, _)| &other[..] <= key);
    let found =
        db.range(&key[..1], key, Direction::Reverse, 2, usize::MAX).expect("the rows are readable");
    assert!(found.iter().eq(before.take(2)), "{found:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn a_database_behaves_like_a_map(steps in prop::collection::vec((step(), key()), 0..200)) {
        let dir = tempfile::tempdir()?;
        let options = StateOptions { memtable_bytes: 1_000, ..StateOptions::default() };
        let (mut db, mut model) = (Db::create(dir.path(), options)?, Model::new());
        for (step, read) in steps {
            match step {
                Step::Put(key, value) => {
                    db.write(|table| table.put(&key, vec![value].into()))?;
                    model.insert(key, vec![value].into());
                }
                Step::Delete(key) => {
                    db.write(|table| table.delete(&key))?;
                    model.remove(&key);
                }
                Step::Flush => db.flush()?,
                Step::Reopen => {
                    db.flush()?;
                    drop(db);
                    db = Db::open(dir.path(), options)?;
                }
            }
            check_reads(&db, &model, &read);
        }
        prop_assert_eq!(all_rows(&db), model);
    }
}

#[test]
fn a_row_that_is_deleted_before_the_flush_is_never_written() -> Result<(), StoreError> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let db = Db::create(dir.path(), StateOptions::default())?;
    db.write(|table| table.put(&[5, 1], "payload".into()))?;
    db.write(|table| table.delete(&[5, 1]))?;
    db.flush()?;
    assert!(db.files().live_files().expect("the files can be listed").is_empty());
    Ok(())
}

/// Creates a database with one row, closes it, and returns the file that contains the row.
fn create_with_row(dir: &Path, value: &'static str) -> Result<PathBuf, StoreError> {
    let db = Db::create(dir, StateOptions::default())?;
    db.write(|table| table.put(&[5, 1], value.into()))?;
    db.flush()?;
    let files = db.files().live_files().expect("the files can be listed");
    Ok(dir.join(files[0].name.trim_start_matches('/')))
}

#[test]
fn the_file_of_a_failed_flush_is_restored() -> Result<(), StoreError> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = create_with_row(dir.path(), "first")?;
    fs::rename(file, new_file::path(dir.path(), 0)).expect("the file exists");

    let db = Db::open(dir.path(), StateOptions::default())?;
    assert_eq!(all_rows(&db).into_values().collect::<Vec<_>>(), ["first"]);
    Ok(())
}

#[test]
fn a_lost_file_is_not_replaced_by_another_of_the_same_size() -> Result<(), StoreError> {
    let [dir, other] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let lost = create_with_row(dir.path(), "first")?;
    fs::remove_file(&lost).expect("the file exists");
    let file = create_with_row(other.path(), "other")?;
    fs::rename(file, new_file::path(dir.path(), 0)).expect("the file exists");

    let error = Db::open(dir.path(), StateOptions::default()).err().expect("a file is missing");
    assert!(
        matches!(&error, StoreError::Corrupt { what, .. } if what.contains("unique ID")),
        "{error}"
    );
    assert!(!lost.exists());
    Ok(())
}

#[test]
fn a_link_left_by_a_crash_is_not_overwritten() -> Result<(), StoreError> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = create_with_row(dir.path(), "first")?;
    fs::hard_link(file, new_file::path(dir.path(), 0)).expect("the file exists");

    let db = Db::open(dir.path(), StateOptions::default())?;
    db.write(|table| table.put(&[5, 2], "second".into()))?;
    db.flush()?;
    assert_eq!(all_rows(&db).into_values().collect::<Vec<_>>(), ["first", "second"]);
    Ok(())
}

/// Creates more files than RocksDB opens at its start, and returns their paths.
fn create_with_many_files(dir: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let db = Db::create(dir, StateOptions::default())?;
    for number in 0..24 {
        db.write(|table| table.put(&[5, number], "payload".into()))?;
        db.flush()?;
    }
    let files = db.files().live_files().expect("the files can be listed");
    assert_eq!(files.len(), 24);
    Ok(files.iter().map(|file| dir.join(file.name.trim_start_matches('/'))).collect())
}

#[test]
fn every_missing_file_is_noticed_at_the_start() -> Result<(), StoreError> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let elsewhere = dir.path().join("elsewhere");
    for file in create_with_many_files(dir.path())? {
        fs::rename(&file, &elsewhere).expect("the file exists");
        let error = Db::open(dir.path(), StateOptions::default()).err().expect("a file is missing");
        assert!(error.to_string().contains(&*file.to_string_lossy()), "{error}");
        // With this name, it is the file of a failed flush.
        fs::rename(&elsewhere, new_file::path(dir.path(), 0)).expect("the file exists");
        assert_eq!(all_rows(&Db::open(dir.path(), StateOptions::default())?).len(), 24);
    }
    Ok(())
}
