package cluster

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// The batches that a new leader replaces were never confirmed, unless another node has lost what it had synced. This node cannot tell,
// so it keeps the bytes of its latest cuts. Confirmed batches would be at the start of a cut.
const (
	cutDir      = groupdir.Cut
	maxCuts     = 8
	maxCutBytes = 8 << 20 // of each
)

// keepCut copies the batches from a record on to a new file, and returns its path. It does not sync, because the new leader may be waiting
// for this node.
func (r *replica) keepCut(log *wal.Log, from segment.LSN) (path string, err error) {
	var data []byte
	entries := log.Entries(from)
	for next := from; next <= log.Last() && len(data) < maxCutBytes; {
		entry, err := entries.Next()
		if err != nil {
			return "", err
		}
		stored, _ := entry.Peek() // Next has parsed it
		data, next = append(data, entry.Batch[:min(len(entry.Batch), maxCutBytes-len(data))]...), stored.Last+1
	}
	f := r.node.folder
	if free, err := r.cfg.Follower.Disk.Free(f.path); err == nil && free < r.keepFree()+uint64(len(data)) {
		return "", wal.ErrFull
	}
	if err := os.MkdirAll(f.join(cutDir), 0o750); err != nil {
		return "", err
	}
	older, err := os.ReadDir(f.join(cutDir))
	for ; len(older) >= maxCuts; older = older[1:] {
		err = errors.Join(err, os.Remove(f.join(cutDir, older[0].Name())))
	}
	if err != nil {
		return "", err
	}
	path = f.join(cutDir, fmt.Sprintf("%s-%d-%d", time.Now().UTC().Format("20060102T150405.000"), from, log.Last()))
	return path, os.WriteFile(path, data, 0o640)
}
