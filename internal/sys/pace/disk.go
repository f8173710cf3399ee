package pace

import (
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// clientMemory is how long a disk counts as needed by clients after one has waited for it.
	clientMemory = time.Second
	// readerMemory is the same for a job that yields only to some clients: see [Job.Outruns].
	readerMemory = 100 * time.Millisecond
)

// Disk records how clients use one device. It is safe for concurrent use, and the zero value is an idle disk.
type Disk struct {
	syncing  atomic.Int32 // syncs in progress
	waited   moment       // when a client last waited
	read     moment       // when one last waited for a read
	synced   atomic.Int64 // bytes of all syncs
	syncSize atomic.Int64 // bytes of the largest recent sync
	resting  atomic.Int32 // jobs

	steps, moved atomic.Int64 // see Steps

	reads reads
}

var disks sync.Map // of *Disk, by device number

// On returns the disk that holds a file or folder. All logs of a process that share a device share the result. A missing file gets a disk
// of its own.
func On(path string) *Disk {
	info, err := os.Stat(path)
	if err != nil {
		return new(Disk)
	}
	device := info.Sys().(*syscall.Stat_t).Dev
	d, known := disks.Load(device)
	if !known {
		d, _ = disks.LoadOrStore(device, new(Disk))
	}
	return d.(*Disk)
}

// BeginSync says that a log begins a sync that clients may wait for. EndSync must follow.
func (d *Disk) BeginSync() { d.syncing.Add(1) }

// EndSync says that the sync has ended, and how many bytes it has covered.
func (d *Disk) EndSync(bytes int64) {
	d.synced.Add(bytes)
	d.syncSize.Store(max(bytes, d.syncSize.Load()/2)) // large and small syncs often alternate
	d.waited.set()
	d.syncing.Add(-1)
}

// NoteRead says that a client has waited for a read.
func (d *Disk) NoteRead() {
	d.waited.set()
	d.read.set()
}

// Steps returns how many steps all jobs have taken, and their bytes.
func (d *Disk) Steps() (count, bytes int64) { return d.steps.Load(), d.moved.Load() }

func (d *Disk) hasClients() bool { return d.syncing.Load() > 0 || d.waited.within(clientMemory) }

// moment is a time that any goroutine may set. The zero value is long ago.
type moment struct{ sinceStart atomic.Int64 }

// start precedes all moments, so that none of them is 0.
var start = time.Now().Add(-time.Hour)

func (m *moment) set() { m.sinceStart.Store(int64(time.Since(start))) }

// within reports whether the moment is less than d away. It can lie ahead only if a test fakes the time.
func (m *moment) within(d time.Duration) bool {
	at := m.sinceStart.Load()
	return at != 0 && (time.Since(start)-time.Duration(at)).Abs() < d
}
