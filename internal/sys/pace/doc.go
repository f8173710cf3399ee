// Package pace keeps background work and long reads from taking a disk away from the clients that wait for it.
//
// A disk serves requests roughly in order, so a sync waits for all that was requested before it. Limiting a rate does not help if the
// work arrives in bursts, and no fixed rate suits both a cloud volume and a local SSD. So the package limits what is in flight, and
// measures how long that takes. It starts no goroutines and keeps no timers.
//
//	job := pace.On(path).NewJob()
//	_, err := io.Copy(socket, job.Reader(file))
//
// # Background work
//
// A [Job] reads or writes one step at a time, and waits for it. A step is 256 KiB beside small syncs.
//
//   - If no client has waited for a sync or a read in the last second, the job takes its steps without a rest.
//   - Otherwise it rests after each step, so that all jobs together work for a quarter of the time.
//   - It skips rests to reach its least rate, to keep up with the log, or because a client needs its result.
//   - A job that must outrun the log rests only for light publishers and for readers.
//
// # Reads for clients
//
// Consumers and commands read many scattered records at once, or far ahead in a file. While a light publisher is active, such a batch
// has only as many reads as the disk finishes in 4 ms. On a slow disk batches also take turns, and nothing is read ahead. Readers never
// rest here, so the disk stays busy. See [Disk.ReadLimit].
//
// # Who uses the disk
//
// New background work belongs in this list, and in docs/reference/data-folder.md.
//
//	compaction                      wal/compact.go           a job that keeps up; no rests if it is urgent
//	regrouping                      wal/compact.go           a job without a least rate; it outruns bulk publishers while its segment is in memory
//	zeros in spares                 wal/spares_make.go       a job that keeps up; no rests if a spare is needed soon
//	long topology snapshots         wal/snapshots.go         the same job
//	footers of full segments        wal/seal.go              steps without rests, because spares wait for them
//	deleting retired files          wal/spares.go            a job with a step for each file; no rests on a full disk
//	the scrubber, building filters  wal/disk_image.go        a job; both also pause by themselves
//	writing filters                 wal/lookup          a job
//	checkpoints, Pebble's tables    index/disk.go            a job for each file, which keeps up; Pebble reads as fast as it writes
//	an index rebuild                store/rebuild_replay.go  a job that keeps up; its reads are limited like a client's
//	a backup to a folder            wal/copy.go              a job on each disk, for the files that cannot be linked
//	a backup as a stream            role/backup/stream.go    a job on the sending node, and one on a receiving node
//	a continuous backup's base      offsite/upload.go        a job
//	a continuous backup's chunks    wal/entries.go           limited like a client's reads, because they must not fall behind
//	copies for members              cluster/copy*.go         a job that keeps up, on each node
//	read-ahead, scattered reads     wal/cold.go, sparse.go   limited beside light publishers
//
// Recovery, repairs and the restoring of removed files are not paced: the data is unavailable or at risk until they end. Nor are the log tools,
// which run in another process and cannot see the broker's clients.
package pace
