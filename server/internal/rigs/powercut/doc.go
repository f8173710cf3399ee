// Package powercut watches a real folder, and tells what a power cut would leave of it.
//
// A [Disk] knows what each file and folder held when it was last synced. A cut leaves that, and any part of the later changes:
//
//   - Each page or sector of a file is old, new, or from a moment in between. A truncation may be undone.
//   - The names are those of one moment, as in a journal. A folder that was synced later has the names of that sync.
//
// A sync covers only what was written before it began. The disk must see every sync, so the code under test gets [Disk.Log] and
// [Disk.Index]. It need not see every write, but then it knows no moments in between.
//
//	disk := powercut.New(t, data)
//	cfg.Disk, cfg.IndexFS = disk.Log(nil), disk.Index()
//	disk.Pause(func(p powercut.Paused) { err = p.Cut(remains, random) })
//
// Any goroutine may use a disk, and it starts none.
package powercut
