package wal

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/millrace-mq/millrace/segment"
)

// Heads caches the header, the footer's head and the fingerprint of each sealed file of a member's log. So a start, a change of role and
// a copy read no page of the older files. It is safe for concurrent use, and a nil *Heads has no entries.
//
// Only the log adds entries, after it has synced the file. An entry counts while the file has the same name, inode, size and modification
// time, so it also serves a hard link in another folder. The entries are stored in a file that is never synced, and may be deleted.
type Heads struct {
	path string

	writing sync.Mutex // held while the file is written; before mu
	stored  int        // entries in the file, outdated ones too; guarded by writing

	mu    sync.Mutex
	files map[headKey]*fileHead
}

// headKey identifies a file, and changes when that is written to.
type headKey struct {
	Base, OldLast  segment.LSN // from the name
	Inode          uint64
	Size, Modified int64
}

// fileHead is an entry of Heads. It is stored in little-endian order, followed by its CRC-32.
type fileHead struct {
	Key         headKey
	Header      [96]byte // the rest of the page is zeros
	Footer      segment.FooterHead
	Epoch       uint64
	Last        segment.LSN
	Fingerprint [2 * fingerprintSize]byte
	Digest      uint64 // see Contents
	Batch       firstBatch
}

// firstBatch describes the first batch of a segment.
type firstBatch struct {
	Term, Index  uint64
	Last, Synced segment.LSN
	Length       int64
	HasMembers   bool
}

var storedHeadSize = binary.Size(fileHead{}) + crc32.Size

// LoadHeads returns the cache that is stored at a path. It skips damaged entries, and takes an unreadable file for an empty one.
func LoadHeads(path string) *Heads {
	data, _ := os.ReadFile(path)
	return &Heads{path: path, stored: len(data) / storedHeadSize, files: decodeHeads(data)}
}

func decodeHeads(data []byte) map[headKey]*fileHead {
	files := make(map[headKey]*fileHead)
	for entry := range slices.Chunk(data[:len(data)/storedHeadSize*storedHeadSize], storedHeadSize) {
		head := new(fileHead)
		n, err := binary.Decode(entry, binary.LittleEndian, head)
		if err == nil && binary.LittleEndian.Uint32(entry[n:]) == crc32.ChecksumIEEE(entry[:n]) {
			files[head.Key] = head
		}
	}
	return files
}

func (f *fileHead) appendTo(dst []byte) []byte {
	out, _ := binary.Append(dst, binary.LittleEndian, f) // all fields have a fixed size
	return binary.LittleEndian.AppendUint32(out, crc32.ChecksumIEEE(out[len(dst):]))
}

// Clear forgets all files, so that they are read and checked again.
func (h *Heads) Clear() error {
	h.writing.Lock()
	defer h.writing.Unlock()
	h.mu.Lock()
	clear(h.files)
	h.mu.Unlock()
	h.stored = 0
	return os.RemoveAll(h.path)
}

func headKeyOf(path string, info os.FileInfo) headKey {
	n := parseName(filepath.Base(path))
	return headKey{n.base, n.last, info.Sys().(*syscall.Stat_t).Ino, info.Size(), info.ModTime().UnixNano()}
}

// lookup returns a file's entry, or nil.
func (h *Heads) lookup(path string) *fileHead {
	if h == nil {
		return nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil
	}
	return h.lookupInfo(path, info)
}

func (h *Heads) lookupInfo(path string, info os.FileInfo) *fileHead {
	if h == nil {
		return nil
	}
	key := headKeyOf(path, info)
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.files[key]
}

// load is like lookup, but reads a file that has no entry.
func (h *Heads) load(path string) *fileHead {
	if head := h.lookup(path); head != nil {
		return head
	}
	return readHead(path)
}

// readHead returns nil if the file has no [Contents.Fingerprint].
func readHead(path string) (head *fileHead) {
	_ = inspect(path, func(c *candidate, _ *segment.OldDecoder) error { // head stays nil
		_ = c.mapping.ReadAhead(false) // it only saves reads
		data, fingerprint := c.mapping.Bytes(), c.fingerprint()
		if fingerprint == "" {
			return nil
		}
		f := &fileHead{Key: headKeyOf(path, c.identity), Epoch: c.header.Epoch, Footer: segment.CopyFooterHead(data, c.header.Epoch)}
		f.Last, _ = c.lastLSN()
		copy(f.Header[:], data)
		copy(f.Fingerprint[:], fingerprint)
		if c.old != nil {
			f.Digest = c.digest()
		} else if b, ok := segment.PeekBatch(data, segment.HeaderSize, f.Epoch); ok {
			f.Batch = firstBatch{b.Term, b.Index, b.Last(), b.Synced, int64(b.Length), storedOf(data, segment.HeaderSize, b).Members != nil}
		}
		head = f
		return nil
	})
	return head
}

// restore sets a mapped candidate's header and footer without reading the file, and reports whether it could. f may be nil.
func (f *fileHead) restore(c *candidate, shard uint32) bool {
	if f == nil {
		return false
	}
	page := make([]byte, segment.HeaderSize)
	copy(page, f.Header[:])
	if c.old != nil {
		header, headerErr := segment.ParseOldHeader(page)
		footer, err := f.Footer.OldFooter(c.mapping.Bytes(), header.Epoch)
		if headerErr != nil || err != nil || shard != anyShard && header.Shard != shard {
			return false
		}
		c.header, c.old.footer = headerOfOld(header, c.base), footer
		return true
	}
	header, headerErr := segment.ParseHeader(page)
	footer, err := f.Footer.Footer(c.mapping.Bytes(), header.Epoch)
	if headerErr != nil || err != nil || shard != anyShard && header.Shard != shard {
		return false
	}
	c.header, c.footer = header, &footer
	return true
}

// add notes a sealed and synced file of a log.
func (h *Heads) add(l *Log, path string) {
	if h == nil || h.lookup(path) != nil {
		return
	}
	head := readHead(path)
	if head == nil {
		return
	}
	h.writing.Lock()
	defer h.writing.Unlock()
	h.mu.Lock()
	h.files[head.Key] = head
	h.mu.Unlock()
	const slack = 16 // outdated entries that even a short log may have
	if list := l.list(); h.stored > len(list)+len(list)/2+slack {
		h.rewrite(list)
	} else {
		h.write(head.appendTo(nil), 0)
	}
}

// addAll notes the files that Start has found.
func (h *Heads) addAll(l *Log) {
	for _, s := range l.list() {
		if s.sealed() {
			h.add(l, s.path)
		}
	}
}

// rewrite drops the entries of files that have left the log. h.writing is held.
func (h *Heads) rewrite(list []*segmentFile) {
	epochs := make(map[segment.LSN]uint64, len(list))
	for _, s := range list {
		epochs[s.base] = s.epoch
	}
	newest := make(map[segment.LSN]*fileHead, len(list)) // a repaired file keeps its epoch
	h.mu.Lock()
	for key, head := range h.files {
		if other := newest[key.Base]; head.Epoch == epochs[key.Base] && (other == nil || other.Key.Modified < key.Modified) {
			newest[key.Base] = head
		}
	}
	clear(h.files)
	for _, head := range newest {
		h.files[head.Key] = head
	}
	h.mu.Unlock()
	var data []byte
	for _, head := range newest {
		data = head.appendTo(data)
	}
	h.stored = 0
	h.write(data, os.O_TRUNC)
}

// write appends entries to the file. If that fails, the next start reads their log files instead. h.writing is held.
func (h *Heads) write(entries []byte, flag int) {
	if file, err := os.OpenFile(h.path, os.O_WRONLY|os.O_CREATE|flag, 0o640); err == nil {
		_, _ = file.WriteAt(entries, int64(h.stored*storedHeadSize))
		file.Close()
	}
	h.stored += len(entries) / storedHeadSize
}
