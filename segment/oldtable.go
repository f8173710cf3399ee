package segment

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// oldTable builds the footer of an old-generation file while the file is written or scanned.
type oldTable struct {
	blocks  []byte // encoded entries
	records []byte // encoded entries of the finished windows
	raw     int64  // bytes of all blocks

	// The open window.
	window  []OldRecord // Block counts from the window's first
	members int         // its blocks
	last    LSN         // the highest record so far
}

// overlaps reports whether a block that begins with this record belongs to the open window.
func (t *oldTable) overlaps(first LSN) bool { return first <= t.last }

// add adds a block and its records, which are in ascending order. Blocks must come in the order of their first records.
func (t *oldTable) add(b OldBlock, flags uint16, records []OldRecord) {
	if !t.overlaps(b.First) {
		t.closeWindow()
	}
	var p [oldBlockSize]byte
	binary.LittleEndian.PutUint64(p[oldBlockOffset:], uint64(b.Offset))
	binary.LittleEndian.PutUint64(p[oldBlockFirst:], uint64(b.First))
	binary.LittleEndian.PutUint64(p[oldBlockMin:], uint64(b.MinTime))
	binary.LittleEndian.PutUint32(p[oldBlockCompressed:], uint32(b.Compressed))
	binary.LittleEndian.PutUint32(p[oldBlockRaw:], uint32(b.Raw))
	binary.LittleEndian.PutUint32(p[oldBlockCRC:], b.CRC)
	binary.LittleEndian.PutUint32(p[oldBlockCount:], uint32(b.Count))
	binary.LittleEndian.PutUint32(p[oldBlockIndex:], uint32(len(t.records)/oldRecordSize+len(t.window)))
	binary.LittleEndian.PutUint16(p[oldBlockMember:], uint16(t.members))
	binary.LittleEndian.PutUint16(p[oldBlockFlags:], flags)
	t.blocks = append(t.blocks, p[:]...)
	for _, r := range records {
		r.Block = t.members
		t.window = append(t.window, r)
	}
	t.members++
	t.raw += int64(b.Raw)
	t.last = max(t.last, records[len(records)-1].LSN)
}

func (t *oldTable) closeWindow() {
	slices.SortFunc(t.window, func(a, b OldRecord) int { return cmp.Compare(a.LSN, b.LSN) })
	elapsed := int64(0)
	for _, r := range t.window {
		elapsed = max(elapsed, r.Time-t.window[0].Time) // a scan knows only the time of each block's first record
		t.records = binary.LittleEndian.AppendUint32(t.records, uint32(r.LSN-t.window[0].LSN))
		t.records = binary.LittleEndian.AppendUint32(t.records, uint32(elapsed))
		t.records = binary.LittleEndian.AppendUint16(t.records, uint16(r.Place>>3))
		t.records = binary.LittleEndian.AppendUint16(t.records, uint16(r.Block))
	}
	t.window, t.members = t.window[:0], 0
}

// appendFooter appends the footer and the trailer. at is their offset in the file.
func (t *oldTable) appendFooter(dst []byte, h OldHeader, minTime, maxTime, at int64) []byte {
	t.closeWindow()
	start, length := len(dst), align(footerHead+len(t.blocks)+len(t.records))
	dst = append(slices.Grow(dst, length+TrailerSize), make([]byte, length)...)
	p := dst[start:]
	binary.LittleEndian.PutUint64(p, oldFooterMagic)
	binary.LittleEndian.PutUint64(p[oldFooterEpoch:], h.Epoch)
	binary.LittleEndian.PutUint64(p[oldFooterFirst:], uint64(h.First))
	binary.LittleEndian.PutUint64(p[oldFooterLast:], uint64(h.Last))
	binary.LittleEndian.PutUint64(p[oldFooterMin:], uint64(minTime))
	binary.LittleEndian.PutUint64(p[oldFooterMax:], uint64(maxTime))
	binary.LittleEndian.PutUint64(p[oldFooterRaw:], uint64(t.raw))
	binary.LittleEndian.PutUint64(p[oldFooterEnd:], uint64(at))
	binary.LittleEndian.PutUint32(p[oldFooterBlocks:], uint32(len(t.blocks)/oldBlockSize))
	binary.LittleEndian.PutUint32(p[oldFooterRecords:], uint32(len(t.records)/oldRecordSize))
	copy(p[footerHead:], t.blocks)
	copy(p[footerHead+len(t.blocks):], t.records)
	return appendTrailer(dst, p, h.Epoch, at)
}
