package wal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Level says what Synced promises.
type Level int

const (
	// SyncDisk: a synced record survives a power cut; fdatasync has returned.
	SyncDisk Level = iota
	// SyncOS: a synced record survives a crash of the process; the kernel has it.
	SyncOS
)

// String returns the level as it is written in options.
func (l Level) String() string {
	if l == SyncOS {
		return "os"
	}
	return "disk"
}

const (
	defaultSegmentSize = 64 << 20
	minSegmentSize     = 16 << 10
	maxSegmentSize     = 4 << 30
)

// Config configures a log. The zero value of each field but Dir is usable.
type Config struct {
	Dir         string // made when missing; one log at a time
	Shard       uint32 // written to every segment; another shard's segments are refused
	SegmentSize int64  // bytes, a multiple of 4096; 0 = 64 MiB
	Sync        Level

	// Direct says when appends bypass the page cache. WriteBuffer is the most memory that the log uses for that; 0 = 64 MiB.
	// While compressed files have many readers, the cache of their blocks may grow by as much.
	Direct      DirectWrites
	WriteBuffer int64

	// Jumps, if set, counts the appended messages that are likely to wait long, and that lie apart from the previous one of their queue.
	// Each would cost its consumer a disk read: see [SegmentInfo.Scattered]. It is called under the append lock.
	Jumps func() int64
	// KeepsScattered lets the write buffer grow to two segments, to keep a scattered backlog in memory until it is regrouped.
	KeepsScattered bool

	// KeepFree is how many bytes the log leaves free on its file system. With less free it creates no new file, and it is full
	// when its spares are used up.
	KeepFree uint64

	// RelocationPace is how many bytes a second compaction may read and write while clients wait for the disk, plus twice what is synced
	// meanwhile. It gets more if the disk has time to spare. 0 = compaction never yields.
	RelocationPace int64

	// Repair opens a log in spite of unreadable segments, whose records are lost, and of damaged headers that do not follow from the
	// rest, which are rewritten. Without it Open fails.
	Repair bool

	// Follows makes it a follower's log, which takes its leader's batches through Adopt and refuses Append. It writes no record of its
	// own, so Catalogue only tells that the log has topology snapshots, and SnapshotAhead is ignored.
	Follows bool
	// Member is nil unless the log belongs to a cluster.
	Member *Member
	// After is the [Log.CleanClose] of the last log that was started in Dir, or nil. Only Cut may have changed the files since.
	After *CleanClose

	// Catalogue returns a topology snapshot: records that let a segment be read without the older ones. It is called under the
	// append lock when a segment starts, and must not call the log. The caller may change the batches under that lock only, and
	// may return the same ones each time. May be nil.
	Catalogue func() []*segment.Batch
	// SnapshotAhead makes long topology snapshots before their segment starts. With the zero value Catalogue makes all of them.
	SnapshotAhead SnapshotAhead
	// GiveRoom is called by a Start that finds no disk space for a segment. It frees space that was reserved for something else, and
	// reports whether it did. May be nil.
	GiveRoom func() bool
	// NeededFrom returns the oldest record that may be read soon. Page cache that holds older ones may go
	// to new files. It is called without a lock. May be nil: then all are needed.
	NeededFrom func() segment.LSN
	// UnreadFrom is the same for the readers that exist now. Older records that had to be read from the disk may give their page cache
	// to further reads.
	UnreadFrom func() segment.LSN
	// OnSegment is called under the append lock when a segment has begun, before there is a record in it. It must not
	// call the log. May be nil.
	OnSegment func()
	// OnSynced is called by the syncer after Synced has moved. May be nil.
	OnSynced func(segment.LSN)
	// OnFailure is called by the syncer, once, when the log stops. It must not call Close. May be nil.
	OnFailure func(error)

	// Now returns the time that batches and files get, in milliseconds since 1970; nil = the machine's clock.
	Now func() int64

	Logger *slog.Logger // nil = discard
	Disk   Disk         // zero = the operating system's; tests inject faults
}

// Validate reports all faults of the configuration together.
func (c Config) Validate() error {
	var faults []error
	if c.Dir == "" {
		faults = append(faults, errors.New("directory is empty"))
	}
	fits := c.SegmentSize >= minSegmentSize && c.SegmentSize <= maxSegmentSize && c.SegmentSize%segment.HeaderSize == 0
	if c.SegmentSize != 0 && !fits {
		faults = append(faults, fmt.Errorf("segment size %d is not a multiple of %d from %d to %d",
			c.SegmentSize, segment.HeaderSize, minSegmentSize, int64(maxSegmentSize)))
	}
	if c.Shard == anyShard {
		faults = append(faults, fmt.Errorf("shard %d is reserved", c.Shard))
	}
	if c.Sync != SyncDisk && c.Sync != SyncOS {
		faults = append(faults, fmt.Errorf("unknown sync level %d", int(c.Sync)))
	}
	if c.Direct < DirectNever || c.Direct > DirectAlways {
		faults = append(faults, fmt.Errorf("unknown mode %d of direct writes", int(c.Direct)))
	}
	if c.WriteBuffer < 0 {
		faults = append(faults, fmt.Errorf("WriteBuffer %d is negative", c.WriteBuffer))
	}
	if c.RelocationPace < 0 {
		faults = append(faults, fmt.Errorf("RelocationPace %d is negative", c.RelocationPace))
	}
	if len(faults) > 0 {
		return fmt.Errorf("wal config: %w", errors.Join(faults...))
	}
	return nil
}

func (c Config) withDefaults() Config {
	c.SegmentSize = cmp.Or(c.SegmentSize, defaultSegmentSize)
	c.WriteBuffer = cmp.Or(c.WriteBuffer, DefaultWriteBuffer)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = func() int64 { return time.Now().UnixMilli() }
	}
	if c.Follows {
		c.SnapshotAhead = SnapshotAhead{}
	}
	c.Disk = c.Disk.withDefaults()
	return c
}
