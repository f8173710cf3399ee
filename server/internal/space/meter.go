package space

import (
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

const (
	// probeEvery is how often the meter checks whether a quota has been raised.
	probeEvery = time.Minute
	// leastProbe is what a probe asks for after a smaller write was refused.
	leastProbe = 1 << 20
	// A count of the folder's blocks is reused for countShare times as long as it took.
	countShare = 100
)

// Meter measures the free space of one data folder. It is safe for concurrent use.
type Meter struct {
	folder string
	statfs func(folder string) (uint64, error)
	probe  func(folder string, bytes int64) error

	refused atomic.Int64 // the size of a refused write that Free has not looked into yet
	limited atomic.Bool  // quota is in force

	mu    sync.Mutex
	quota quota
}

// quota is a limit that statfs does not show.
type quota struct {
	bytes    int64 // that the folder took when a write was refused
	refused  int64 // the size of that write
	probedAt time.Time

	hidden    int64 // the bytes that statfs reported beyond the quota, when the folder was last counted
	recountAt time.Time
}

// NewMeter returns a meter for a data folder. statfs returns the free bytes of a folder's file system.
func NewMeter(folder string, statfs func(folder string) (uint64, error)) *Meter {
	return &Meter{folder: folder, statfs: statfs, probe: probe}
}

// Refused notes that the disk had no space for a write of this size. It does not block.
func (m *Meter) Refused(bytes int64) { m.refused.Store(max(bytes, leastProbe)) }

// Free returns how many more bytes fit into a folder within the data folder.
func (m *Meter) Free(folder string) (uint64, error) {
	reported, err := m.statfs(folder)
	if err != nil || m.refused.Load() == 0 && !m.limited.Load() {
		return reported, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	q, free, now := &m.quota, int64(min(reported, 1<<62)), time.Now()
	// A disk that is simply full needs no quota to explain it, nor does one that has room again.
	if size := m.refused.Swap(0); size > 0 && free > 2*size && platform.IsDiskFull(m.probe(folder, size)) {
		*q = quota{bytes: sizeOf(m.folder), refused: size, probedAt: now}
		m.limited.Store(true)
	}
	if !m.limited.Load() {
		return reported, nil
	}
	if !now.Before(q.recountAt) {
		q.hidden = max(free-(q.bytes-sizeOf(m.folder)), 0)
		q.recountAt = now.Add(countShare * time.Since(now))
	}
	left := max(free-q.hidden, 0)
	if now.Sub(q.probedAt) >= probeEvery {
		if q.probedAt = now; !platform.IsDiskFull(m.probe(folder, left+2*q.refused)) {
			m.limited.Store(false)
			return reported, nil
		}
	}
	return uint64(left), nil
}

// probe reserves some bytes in a folder, and gives them back. The file loses its name first, so that a crash leaves no blocks behind.
func probe(folder string, bytes int64) error {
	file, err := os.CreateTemp(folder, "probe-*.tmp")
	if err != nil {
		return err
	}
	defer file.Close()
	if err := os.Remove(file.Name()); err != nil {
		return err
	}
	return platform.Reserve(file, 0, bytes)
}

// sizeOf returns the bytes that a folder's files take on the disk. A file with several names counts once.
func sizeOf(folder string) (bytes int64) {
	linked := make(map[uint64]bool)
	_ = fs.WalkDir(os.DirFS(folder), ".", func(_ string, entry fs.DirEntry, err error) error {
		if err != nil { // files come and go meanwhile
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return nil
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && !linked[stat.Ino] {
			if bytes += stat.Blocks * 512; stat.Nlink > 1 {
				linked[stat.Ino] = true
			}
		}
		return nil
	})
	return bytes
}
