use ferry_types::TaskId;

use super::{Db, Key};
use crate::StateOptions;
use crate::state::db::tests::{Model, all_rows};
use crate::state::keyspace::{APPLIED_KEY, payload_key, result_key};

const OPTIONS: StateOptions =
    StateOptions { memtable_bytes: 256 << 10, block_cache_bytes: 1 << 20, format_level_max: 2 };

/// Returns the number of steps that have replaced files.
fn reclaim(db: &Db, is_urgent: bool) -> Result<usize, rocksdb::Error> {
    let (mut plan, mut steps) = (db.tables.plan_reclaim(is_urgent)?, 0);
    while !plan.is_finished() {
        steps += usize::from(db.tables.reclaim(&mut plan)?);
    }
    db.tables.merge_new_files(is_urgent)?;
    db.tables.merge_upper_file().map(|()| steps)
}

#[test]
fn reclaiming_changes_no_row_and_ends_with_little_waste() -> Result<(), Box<dyn std::error::Error>>
{
    let mut replaced = 0;
    for seed in 0..12 {
        let (dir, mut random) = (crate::directory::scratch()?, fastrand::Rng::with_seed(seed));
        let (mut db, mut model, mut next) = (Db::create(dir.path(), OPTIONS)?, Model::new(), 1);
        for _ in 0..60 {
            let (action, first) = (random.u8(..8), random.u64(..next));
            let tasks = if action < 3 { next..next + 60 } else { first..next.min(first + 150) };
            let key_of = if random.u8(..4) == 0 { result_key } else { payload_key };
            next = next.max(tasks.end);
            db.write(|table| {
                for key in tasks.map(|id| key_of(TaskId::new(id))) {
                    if action < 3 || random.u8(..50) == 0 {
                        let mut value = vec![0; random.usize(..4_000)];
                        random.fill(&mut value);
                        table.put(&key, value.clone().into());
                        model.insert(key.into(), value.into());
                    } else if random.u8(..10) > 0 {
                        table.delete(&key);
                        model.remove(&key[..]);
                    }
                }
                table.put(&APPLIED_KEY, next.to_string().into());
                model.insert(APPLIED_KEY.into(), next.to_string().into());
            })?;
            replaced += reclaim(&db, random.u8(..4) == 0)?;
            if action == 7 {
                db.flush()?;
                drop(db);
                db = Db::open(dir.path(), OPTIONS)?;
            }
            assert!(all_rows(&db) == model, "seed {seed}");
            for key in (0..next).map(|id| key_of(TaskId::new(id))) {
                assert!(db.get(&key)?.as_ref() == model.get(&key[..]), "seed {seed}");
            }
        }
        db.flush()?;
        for _ in 0..3 {
            reclaim(&db, true)?;
            db.files().wait_for_compact(&Default::default())?;
        }
        assert_eq!(reclaim(&db, true)?, 0, "files without dead rows were rewritten");
        let live = model.values().map(|value| value.len() as u64).sum::<u64>();
        assert!(db.tables.file_bytes() < 2 * live + (128 << 10), "seed {seed}");
    }
    assert!(replaced > 10, "only {replaced} steps have replaced files");
    Ok(())
}

#[test]
fn the_size_of_small_compressible_rows_is_known_without_counts()
-> Result<(), Box<dyn std::error::Error>> {
    let dir = crate::directory::scratch()?;
    let db = Db::create(dir.path(), OPTIONS)?;
    let job = |id| format!(r#"{{"user": {id}, "text": "{}"}}"#, "Welcome! ".repeat(30));
    db.write(|table| {
        (0..20_000).for_each(|id| table.put(&payload_key(TaskId::new(id)), job(id).into()))
    })?;
    db.flush()?;
    let (mut estimate, size) = (0, db.tables.file_bytes());
    db.tables.scan(&(Key::new(&[0])..Key::new(&[u8::MAX])), |live, _, _| {
        estimate = live.bytes;
        true
    })?;
    assert!((size * 9 / 10..size * 3 / 2).contains(&estimate), "{estimate} for {size} bytes");
    Ok(())
}
