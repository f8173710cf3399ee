package store

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/wal"
)

// Disk measures the room on this node's disk and on those of the other voters. Any goroutine may use it.
type Disk struct {
	cfg *Config
	log *wal.Log

	chooser    diskChooser
	lacksSpace atomic.Bool // see noteCompaction
}

// diskSpace is the space of one node, as one log sees it, in bytes. Other programs' files are not part of it: a small log on a large, nearly
// full disk has a small disk.
type diskSpace struct {
	log     int64
	room    int64 // free above the limit for free space; negative below it
	segment int64 // the size of a new file
}

const unlimited = int64(1) << 61

func roomAbove(limit, free uint64) int64 {
	return int64(min(free, uint64(unlimited))) - int64(min(limit, uint64(unlimited)))
}

func (d diskSpace) capacity() int64 { return d.log + d.room }

// usable is the room without that for the next segment and for a compaction's output.
func (d diskSpace) usable() int64 { return d.room - 2*d.segment }

// headroom is the room that keeps publishers from being blocked while space is being freed. With less, promises yield.
func (d diskSpace) headroom() int64 { return 2*d.segment + min(max(d.capacity(), 0)/32, 64*d.segment) }

func (d diskSpace) lacks() int64 { return max(d.headroom()-d.room, 0) }

// isShort reports whether promises must yield.
func (d diskSpace) isShort() bool { return d.lacks() > 0 }

// comfortable is the room with which compaction is not urgent. The complete history does not grow into it.
func (d diskSpace) comfortable() int64 { return 4*d.segment + max(d.capacity(), 0)/5 }

// WorkingSpace returns what a task that can wait may take of a disk: half of the free bytes above the limit.
func WorkingSpace(free, limit uint64) int64 {
	return diskSpace{room: roomAbove(limit, free)}.workingSpace()
}

func (d diskSpace) workingSpace() int64 { return max(d.room, 0) / 2 }

// WorkingSpace calls the function of that name for this node's disk.
func (d *Disk) WorkingSpace() int64 { return d.own().workingSpace() }

// own measures this node's disk. One that cannot be measured counts as empty, and the alarm reports the error.
func (d *Disk) own() diskSpace {
	space := diskSpace{log: d.log.TotalsFrom(0).Bytes, room: unlimited, segment: d.cfg.SegmentSize}
	if free, err := d.cfg.Free(d.cfg.logDir()); err == nil {
		space.room = roomAbove(d.cfg.DiskFree(), free)
	}
	return space
}

// voterDisk is the disk of a voter that is up. The leader's own has no name.
type voterDisk struct {
	name string
	diskSpace
}

// voters returns the leader's own disk and those of the other voters that are up, and the number of all voters.
func (d *Disk) voters() (up []voterDisk, voters int) {
	own, others := d.own(), group.Disks{}
	if cluster := d.cfg.Term.Cluster(); cluster != nil {
		others = cluster.Disks()
	}
	up = []voterDisk{{diskSpace: own}}
	for _, other := range others.Up {
		up = append(up, voterDisk{other.Node, diskSpace{cmp.Or(other.Log, own.log), roomAbove(d.cfg.DiskFree(), other.Free), own.segment}})
	}
	return up, len(up) + others.Down
}

// ShortVoterGrace is how long a voter may be short of room before the others give anything up for it.
const ShortVoterGrace = 10 * time.Minute

// diskChooser picks the disk that decides how much history all members keep. Publishers need a majority, so the smallest disk of the
// roomiest majority counts at once. So does one that is nearly as roomy, since equal disks never fill quite equally. Any other voter's counts
// after ShortVoterGrace; until then it falls behind, as if it were down.
type diskChooser struct {
	mu      sync.Mutex
	watched map[string]voterWatch
}

type voterWatch struct {
	capacity   int64     // what the voter had at the end of its last grace, or more if it has had more since
	shortSince time.Time // zero while it has room
}

// choose returns the deciding disk, as it will be when no member's log is larger than logSize.
func (c *diskChooser) choose(up []voterDisk, voters int, logSize int64, now time.Time) diskSpace {
	c.mu.Lock()
	defer c.mu.Unlock()
	var present, overdue []diskSpace
	watched := make(map[string]voterWatch, len(up))
	for _, v := range up {
		w, known := c.watched[v.name]
		switch {
		case !known:
			w.capacity = math.MaxInt64
		case v.isShort() && !w.shortSince.IsZero() && now.Sub(w.shortSince) >= ShortVoterGrace:
			w = voterWatch{capacity: v.capacity()}
		}
		if w.capacity = max(w.capacity, v.capacity()); !v.isShort() {
			w.shortSince = time.Time{}
		} else if w.shortSince.IsZero() {
			w.shortSince = now
		}
		log := min(v.log, logSize)
		watched[v.name], present = w, append(present, diskSpace{log, v.capacity() - log, v.segment})
		if w.capacity != math.MaxInt64 {
			overdue = append(overdue, diskSpace{log, w.capacity - log, v.segment})
		}
	}
	c.watched = watched
	byRoom := func(a, b diskSpace) int { return cmp.Compare(a.room, b.room) }
	slices.SortFunc(present, byRoom)
	majority := present[max(len(present)-1-voters/2, 0)]
	similar := slices.IndexFunc(present, func(d diskSpace) bool { return d.room >= majority.room-majority.headroom() })
	return slices.MinFunc(append(overdue, present[similar]), byRoom)
}

// deciding returns the disk that limits the history: see diskChooser.
func (d *Disk) deciding(logSize int64) diskSpace {
	up, voters := d.voters()
	return d.chooser.choose(up, voters, logSize, time.UnixMilli(d.cfg.Now()))
}

// ShortVoter is a voter for which history will be given up, unless it gets room.
type ShortVoter struct {
	Node  string // empty for the leader
	Lacks int64  // bytes
	Until time.Time
}

// shortVoters returns the voters that are within their grace.
func (c *diskChooser) shortVoters(up []voterDisk) (short []ShortVoter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range up {
		if since := c.watched[v.name].shortSince; v.isShort() && !since.IsZero() {
			short = append(short, ShortVoter{v.name, v.lacks(), since.Add(ShortVoterGrace)})
		}
	}
	return short
}

// isStuck reports whether the disk is so full that neither acknowledgements nor a compaction can be written. Only retiring files helps then.
func (d *Disk) isStuck() bool {
	return (d.lacksSpace.Load() || d.cfg.Journal.Full()) && d.own().room <= 0
}

// RoomForPublishers returns the free bytes that publishers may still take. In a cluster they are those of the disk that limits the history.
func (d *Disk) RoomForPublishers() int64 { return d.deciding(unlimited).usable() }

// noteCompaction notes whether a pass of the compactor has freed nothing for lack of disk space.
func (d *Disk) noteCompaction(lacksSpace bool) { d.lacksSpace.Store(lacksSpace) }

// shortVoters returns the voters that are within their grace. A single voter has none.
func (d *Disk) shortVoters() []ShortVoter {
	if up, voters := d.voters(); voters > 1 {
		return d.chooser.shortVoters(up)
	}
	return nil
}
