package wal

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// inventory lists the files of a member's log, from the oldest to the newest compacted one. Members compact independently, and a
// compaction drops the acknowledgements of messages that earlier files no longer have. So in that part of the log, only a file with
// exactly the same records can replace a lost one.
//
// The inventory is stored as JSON lists, to which each compaction appends one, and is never synced. One that is torn or does not
// match the log is ignored.
type inventory []listedFile

type listedFile struct {
	Name        string      `json:"name"`
	Last        segment.LSN `json:"last"`
	Epoch       uint64      `json:"epoch"`
	Synced      segment.LSN `json:"synced,omitempty"` // the watermark of a segment's first batch
	Fingerprint string      `json:"fingerprint"`
}

func loadInventory(path string) inventory {
	data, _ := os.ReadFile(path) // one that cannot be read is empty
	return parseInventory(data)
}

// parseInventory joins the lists. A file replaces the earlier ones in its range.
func parseInventory(data []byte) (v inventory) {
	var all inventory
	for lists := json.NewDecoder(bytes.NewReader(data)); ; {
		var list inventory
		if err := lists.Decode(&list); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil
		}
		all = append(all, list...)
	}
	slices.SortStableFunc(all, func(a, b listedFile) int { return cmp.Compare(a.Last, b.Last) })
	before := ^segment.LSN(0)
	for _, f := range slices.Backward(all) {
		if f.Last < before {
			v, before = append(v, f), min(parseName(f.Name).base, f.Last)
		}
	}
	slices.Reverse(v)
	return v
}

func (v inventory) byName() map[string]listedFile {
	files := make(map[string]listedFile, len(v))
	for _, f := range v {
		files[f.Name] = f
	}
	return files
}

// savedInventory is what a log has stored in its inventory. The zero value has the next save write all of it.
type savedInventory struct {
	files   []*segmentFile
	entries int // outdated ones too
}

// saveInventory brings a member's inventory up to date. No compaction may run meanwhile.
func (l *Log) saveInventory() {
	if l.cfg.Member == nil || l.cfg.Member.Inventory == "" {
		return
	}
	list := l.list()
	for len(list) > 0 && list[len(list)-1].old == nil {
		list = list[:len(list)-1]
	}
	if len(list) == 0 || l.inventory.files != nil && l.inventory.entries < 2*len(list) && l.inventory.extend(l.cfg.Member, list) {
		return
	}
	l.inventory = savedInventory{list, len(list)}
	before, _ := os.ReadFile(l.cfg.Member.Inventory) // it only saves work
	known, now := parseInventory(before).byName(), make(inventory, len(list))
	for i, s := range list {
		if now[i] = known[filepath.Base(s.path)]; now[i].Epoch != s.epoch || now[i].Fingerprint == "" {
			now[i] = l.inventory.listed(l.cfg.Member.Heads, s)
		}
	}
	data, _ := json.Marshal(now) // plain structs
	if bytes.Equal(data, before) {
		return
	}
	if err := os.WriteFile(l.cfg.Member.Inventory, data, 0o640); err != nil {
		l.inventory = savedInventory{}
		if !noRoom(err) {
			l.logger.Warn("the list of the log's files could not be written", "cause", err)
		}
	}
}

// extend appends the files that the stored inventory lacks, and reports whether it could.
func (v *savedInventory) extend(m *Member, list []*segmentFile) bool {
	var added inventory
	saved := v.files
	v.files = list
	for _, s := range list {
		for len(saved) > 0 && saved[0] != s && saved[0].base <= s.base {
			saved = saved[1:]
		}
		if len(saved) > 0 && saved[0] == s {
			saved = saved[1:]
		} else {
			added = append(added, v.listed(m.Heads, s))
		}
	}
	v.entries += len(added)
	file, err := os.OpenFile(m.Inventory, os.O_WRONLY|os.O_APPEND, 0)
	return err == nil && errors.Join(json.NewEncoder(file).Encode(added), file.Close()) == nil
}

// listed returns a file's entry. If the file cannot be read, the next save tries again.
func (v *savedInventory) listed(h *Heads, s *segmentFile) listedFile {
	f := h.describeFile(s.path)
	f.Epoch, f.Last = s.epoch, s.lastLSN()
	if f.Fingerprint == "" {
		v.files = nil
	}
	return f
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
