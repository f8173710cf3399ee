package wal

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// inventory lists the files of a member's log, from the oldest to the newest compacted one. Members compact independently, and a
// compaction drops the acknowledgements of messages that earlier files no longer have. So in that part of the log, only a file with
// exactly the same records can replace a lost one.
//
// The inventory is stored as JSON and never synced. One that is torn or does not match the log is ignored.
type inventory []listedFile

type listedFile struct {
	Name        string      `json:"name"`
	Last        segment.LSN `json:"last"`
	Epoch       uint64      `json:"epoch"`
	Synced      segment.LSN `json:"synced,omitempty"` // the watermark of a segment's first batch
	Fingerprint string      `json:"fingerprint"`
}

func loadInventory(path string) (v inventory) {
	if data, err := os.ReadFile(path); err != nil || json.Unmarshal(data, &v) != nil {
		return nil
	}
	return v
}

func (v inventory) byName() map[string]listedFile {
	files := make(map[string]listedFile, len(v))
	for _, f := range v {
		files[f.Name] = f
	}
	return files
}

// saveInventory brings a member's inventory up to date. No compaction may run meanwhile.
func (l *Log) saveInventory() {
	list := l.list()
	for len(list) > 0 && list[len(list)-1].old == nil {
		list = list[:len(list)-1]
	}
	if len(list) == 0 || l.cfg.Member == nil || l.cfg.Member.Inventory == "" {
		return
	}
	before := loadInventory(l.cfg.Member.Inventory)
	known, now := before.byName(), make(inventory, len(list))
	for i, s := range list {
		if now[i] = known[filepath.Base(s.path)]; now[i].Epoch != s.epoch || now[i].Fingerprint == "" {
			now[i] = l.cfg.heads().describeFile(s.path)
			now[i].Epoch, now[i].Last = s.epoch, s.lastLSN()
		}
	}
	if slices.Equal(now, before) {
		return
	}
	data, _ := json.Marshal(now) // plain structs
	if err := os.WriteFile(l.cfg.Member.Inventory, data, 0o640); err != nil && !noRoom(err) {
		l.logger.Warn("the list of the log's files could not be written", "cause", err)
	}
}

// describeFile returns only the name of a file that no longer says which records it had.
func (h *Heads) describeFile(path string) listedFile {
	f := listedFile{Name: filepath.Base(path)}
	if head := h.lookup(path); head != nil {
		f.Epoch, f.Synced, f.Fingerprint = head.Epoch, head.Batch.Synced, string(head.Fingerprint[:])
		return f
	}
	_ = inspect(path, func(c *candidate, _ *segment.OldDecoder) error { // only the name is set
		if c.old != nil && (c.fault != nil || len(c.old.damages) > 0) {
			return nil
		}
		if first, ok := segment.PeekBatch(c.mapping.Bytes(), segment.HeaderSize, c.header.Epoch); ok {
			f.Synced = first.Synced
		}
		f.Epoch, f.Fingerprint = c.header.Epoch, c.fingerprint()
		return nil
	})
	return f
}

// lost returns the listed files from record first on that are missing or unrecognisable. It returns none if the inventory does not match
// the files that are present.
func (v inventory) lost(heads *Heads, present []namedFile, first segment.LSN) (lost []listedFile) {
	if len(v) == 0 {
		return nil
	}
	absent := v.byName()
	for _, f := range present {
		if f.name.kind != oldKind && f.name.base > v[len(v)-1].Last {
			continue
		}
		found := heads.describeFile(f.path)
		if listed, ok := absent[found.Name]; !ok || found.Epoch != 0 && found.Epoch != listed.Epoch {
			return nil
		}
		if found.Epoch != 0 {
			delete(absent, found.Name)
		}
	}
	for _, f := range v {
		if _, ok := absent[f.Name]; ok && f.Last >= first {
			lost = append(lost, f)
		}
	}
	return lost
}

// fetch returns another member's copy of the file, with the epoch and a watermark of the original.
func (f listedFile) fetch(source PieceSource) ([]byte, error) {
	for data := range source(Piece{File: f.Name, Fingerprint: f.Fingerprint}) {
		if parseName(f.Name).kind == segmentKind {
			if sealed, h := sealFetched(data, f.Last, f.Last); sealed != nil {
				segment.RestampFile(sealed, h.Epoch, f.Epoch, f.Synced, f.Synced)
				return sealed, nil
			}
		} else if h, err := segment.ParseOldHeader(data); err == nil { // the sender has checked the blocks
			segment.RestampFile(data, h.Epoch, f.Epoch, 0, 0)
			return data, nil
		}
	}
	return nil, fmt.Errorf("no other node has sent a matching copy of %s", f.Name)
}
