package segment

import (
	"encoding/binary"
	"iter"
	"sort"
)

// Layout of the footer of an old-generation file, which ends where the trailer begins. Its head has the length of a
// segment footer's head, and the tables' checksum at the same place. The blocks follow in the order of their first
// records, and then the records in the order of their numbers.
//
// A window is a run of blocks whose ranges of records overlap. Without FeatureSelective, each block is a window by itself.
const (
	oldFooterMagic   = 0x315F_4446_444C_4F4D // "MOLDFD_1"
	oldFooterEpoch   = 8                     // u64
	oldFooterFirst   = 16                    // u64
	oldFooterLast    = 24                    // u64
	oldFooterMin     = 32                    // i64 ms
	oldFooterMax     = 40                    // i64 ms
	oldFooterRaw     = 48                    // u64
	oldFooterEnd     = 56                    // u64
	oldFooterBlocks  = 64                    // u32
	oldFooterRecords = 68                    // u32
	oldFooterUnused  = 72                    // u32, zero

	oldBlockOffset     = 0  // u64
	oldBlockFirst      = 8  // u64
	oldBlockMin        = 16 // i64 ms
	oldBlockCompressed = 24 // u32
	oldBlockRaw        = 28 // u32
	oldBlockCRC        = 32 // u32
	oldBlockCount      = 36 // u32
	oldBlockIndex      = 40 // u32
	oldBlockMember     = 44 // u16, earlier blocks of its window
	oldBlockFlags      = 46 // u16
	oldBlockSize       = 48

	oldOnlyPublishes = 1 // of oldBlockFlags; unknown flags are ignored

	oldRecordLSN   = 0  // u32, minus the window's first
	oldRecordTime  = 4  // u32 ms, minus the window's
	oldRecordPlace = 8  // u16, in the raw block, in units of eight bytes
	oldRecordBlock = 10 // u16, minus the window's first
	oldRecordSize  = 12
)

// OldFooter is a view of an old-generation file's tables. Only their sizes are checked until Check succeeds. It borrows the bytes that it
// was parsed from.
type OldFooter struct {
	Epoch    uint64
	First    LSN // the file stands for all records First to Last
	Last     LSN
	MinTime  int64 // of the batches that it stands for, ms
	MaxTime  int64
	RawBytes int64 // of all records, before compression
	End      int64 // where the last block ends
	// Digest is the sum of a hash of each record's number and queues, or 0 if it is unknown. Runs of files with the same range and the
	// same sum of digests hold the same records, however these are divided among the files.
	Digest uint64

	tables  tables
	blocks  []byte
	records []byte
}

// OldRecord is the place of a record in an old-generation file.
type OldRecord struct {
	LSN   LSN
	Time  int64 // when the log took it in, ms
	Block int
	Place int // in the block's raw bytes
}

// ParseOldFooter finds the footer of an old-generation file and checks trailer and head; it reads no table. The
// error matches ErrCorrupt or ErrFormerFooter; the file may then still be scanned (ScanOld).
func ParseOldFooter(data []byte, epoch uint64) (OldFooter, error) {
	p, offset, err := footerOf(data, epoch)
	if err != nil {
		return OldFooter{}, err
	}
	f, err := parseOldFooter(p, p, offset, epoch)
	f.Digest = digestIn(data[len(data)-TrailerSize:])
	return f, err
}

// digestIn returns the digest in a trailer, or 0 if that is missing or damaged.
func digestIn(t []byte) uint64 {
	if checksum(t[trailerDigest:trailerDigestCRC]) != binary.LittleEndian.Uint32(t[trailerDigestCRC:]) {
		return 0
	}
	return binary.LittleEndian.Uint64(t[trailerDigest:])
}

// parseOldFooter reads only p, which begins with the head of the whole footer.
func parseOldFooter(p, whole []byte, offset int, epoch uint64) (OldFooter, error) {
	f := OldFooter{
		Epoch:    binary.LittleEndian.Uint64(p[oldFooterEpoch:]),
		First:    LSN(binary.LittleEndian.Uint64(p[oldFooterFirst:])),
		Last:     LSN(binary.LittleEndian.Uint64(p[oldFooterLast:])),
		MinTime:  int64(binary.LittleEndian.Uint64(p[oldFooterMin:])),
		MaxTime:  int64(binary.LittleEndian.Uint64(p[oldFooterMax:])),
		RawBytes: int64(binary.LittleEndian.Uint64(p[oldFooterRaw:])),
		End:      int64(binary.LittleEndian.Uint64(p[oldFooterEnd:])),
		tables:   tablesOf(p, whole, offset),
	}
	blocks := int(binary.LittleEndian.Uint32(p[oldFooterBlocks:]))
	records := int(binary.LittleEndian.Uint32(p[oldFooterRecords:]))
	behind := footerHead + oldBlockSize*blocks
	switch {
	case binary.LittleEndian.Uint64(p) != oldFooterMagic || f.Epoch != epoch:
		return OldFooter{}, corrupt(offset, 0, "not this file's footer")
	case f.First == 0 || f.Last < f.First:
		return OldFooter{}, corrupt(offset, 0, "footer's numbers out of bounds")
	case f.End < HeaderSize || f.End > int64(offset):
		return OldFooter{}, corrupt(offset, 0, "footer's data end out of bounds")
	case align(behind+oldRecordSize*records) != len(whole):
		return OldFooter{}, corrupt(offset, 0, "footer length does not match its counts")
	}
	f.blocks = whole[footerHead:behind]
	f.records = whole[behind : behind+oldRecordSize*records]
	return f, nil
}

// Check reads the tables and looks at all that lookups rely on: checksum, bounds, and that numbers and times
// rise. The error matches ErrCorrupt.
func (f *OldFooter) Check() error {
	if err := f.tables.check(); err != nil {
		return err
	}
	if reason := f.disorder(); reason != "" {
		return corrupt(f.tables.at, 0, reason)
	}
	return nil
}

// disorder checks the contents of tables whose checksum is right. It returns the first contradiction, or "".
func (f *OldFooter) disorder() string {
	index, raw := 0, int64(0)
	for i := range f.Blocks() {
		b := f.block(i)
		if !b.sound(f.End) || b.Index != index || b.Count > f.Records()-index {
			return "footer's block out of bounds"
		}
		if i > 0 && b.First <= f.firstOf(i-1) || f.member(i) > 0 && (i == 0 || f.member(i) != f.member(i-1)+1) {
			return "footer's blocks out of order"
		}
		index += b.Count
		raw += int64(b.Raw)
	}
	if index != f.Records() || raw != f.RawBytes {
		return "footer's blocks do not make up its counts"
	}
	next, previous, counts := f.First, int64(-1<<63), make([]int, f.Blocks())
	for r := range f.All() {
		b := f.block(r.Block)
		if r.LSN < next || r.LSN > f.Last || r.Time < previous || r.Place > b.Raw-RecordHeaderSize || counts[r.Block] == b.Count {
			return "footer's record out of bounds"
		}
		if counts[r.Block] == 0 && r.LSN != b.First {
			return "footer's block begins with another record"
		}
		counts[r.Block]++
		next, previous = r.LSN+1, r.Time
	}
	return ""
}

// Blocks is the number of blocks.
func (f *OldFooter) Blocks() int { return len(f.blocks) / oldBlockSize }

// Records is the number of records that the file holds.
func (f *OldFooter) Records() int { return len(f.records) / oldRecordSize }

// Block returns the i-th block; i must be below Blocks. The tables are mapped, and may have been damaged since they were
// checked. Then the result is wrong, but always within bounds.
func (f *OldFooter) Block(i int) OldBlock {
	b := f.block(i)
	b.Index = min(b.Index, f.Records())
	b.Count = min(b.Count, f.Records()-b.Index)
	return b
}

func (f *OldFooter) block(i int) OldBlock {
	p := f.blocks[oldBlockSize*i:]
	return OldBlock{
		Offset:     int64(binary.LittleEndian.Uint64(p[oldBlockOffset:])),
		First:      LSN(binary.LittleEndian.Uint64(p[oldBlockFirst:])),
		MinTime:    int64(binary.LittleEndian.Uint64(p[oldBlockMin:])),
		Compressed: int(binary.LittleEndian.Uint32(p[oldBlockCompressed:])),
		Raw:        int(binary.LittleEndian.Uint32(p[oldBlockRaw:])),
		CRC:        binary.LittleEndian.Uint32(p[oldBlockCRC:]),
		Count:      int(binary.LittleEndian.Uint32(p[oldBlockCount:])),
		Index:      int(binary.LittleEndian.Uint32(p[oldBlockIndex:])),
	}
}

func (f *OldFooter) firstOf(block int) LSN {
	return LSN(binary.LittleEndian.Uint64(f.blocks[oldBlockSize*block+oldBlockFirst:]))
}

// indexOf returns the number of records before a block, which may be Blocks.
func (f *OldFooter) indexOf(block int) int {
	if block == f.Blocks() {
		return f.Records()
	}
	return min(int(binary.LittleEndian.Uint32(f.blocks[oldBlockSize*block+oldBlockIndex:])), f.Records())
}

func (f *OldFooter) member(block int) int {
	return int(binary.LittleEndian.Uint16(f.blocks[oldBlockSize*block+oldBlockMember:]))
}

// Window returns the first block of the window that a block belongs to. A reader in log order needs the blocks of one window at a time.
func (f *OldFooter) Window(block int) int { return max(block-f.member(block), 0) }

// OnlyPublishes reports whether a block is known to hold no other kind of record, and no publish with the flag [Lasting].
func (f *OldFooter) OnlyPublishes(block int) bool {
	return binary.LittleEndian.Uint16(f.blocks[oldBlockSize*block+oldBlockFlags:])&oldOnlyPublishes != 0
}

// BlockTable returns the range of the file that Block and SeekBlock read.
func (f *OldFooter) BlockTable() (from, to int64) {
	return int64(f.tables.at), int64(f.tables.at + len(f.blocks))
}

// SeekBlock returns the last block that begins with lsn or an earlier record, or -1.
func (f *OldFooter) SeekBlock(lsn LSN) int {
	return sort.Search(f.Blocks(), func(n int) bool { return f.firstOf(n) > lsn }) - 1
}

// Record returns where the i-th record is; i must be below Records.
func (f *OldFooter) Record(i int) OldRecord {
	block := max(0, sort.Search(f.Blocks(), func(n int) bool { return f.indexOf(n) > i })-1)
	return f.recordOf(i, f.Window(block))
}

// All yields the places of all records, in the order of their numbers.
func (f *OldFooter) All() iter.Seq[OldRecord] { return f.InWindows(0, f.Blocks()) }

// InWindows is All for the blocks from one to before another. Each of the two must begin a window, or be Blocks.
func (f *OldFooter) InWindows(from, before int) iter.Seq[OldRecord] {
	return func(yield func(OldRecord) bool) {
		for block := from; block < before; block++ {
			for i, end, window := f.indexOf(block), f.indexOf(block+1), f.Window(block); i < end; i++ {
				if !yield(f.recordOf(i, window)) {
					return
				}
			}
		}
	}
}

// SizeOf returns how many bytes of the file some records take, with their share of the tables. It assumes that the records of a block
// compress equally well.
func (f *OldFooter) SizeOf(counts func(LSN) bool) (bytes int64) {
	// A record reaches to the next of its block, so each block sums up the places at which counted runs begin and end.
	raw, inRun := make([]int64, f.Blocks()), make([]bool, f.Blocks())
	for r := range f.All() {
		if inRun[r.Block] {
			raw[r.Block] += int64(r.Place)
		}
		inRun[r.Block] = counts(r.LSN)
		if inRun[r.Block] {
			raw[r.Block] -= int64(r.Place)
			bytes += oldRecordSize
		}
	}
	for i := range raw {
		b := f.block(i)
		if inRun[i] {
			raw[i] += int64(b.Raw)
		}
		bytes += int64(blockHeaderSize+align(b.Compressed)+oldBlockSize) * raw[i] / int64(max(b.Raw, 1))
	}
	return bytes
}

func (f *OldFooter) recordOf(i, window int) OldRecord {
	p, start := f.records[oldRecordSize*i:], int64(binary.LittleEndian.Uint64(f.blocks[oldBlockSize*window+oldBlockMin:]))
	return OldRecord{
		LSN:   f.firstOf(window) + LSN(binary.LittleEndian.Uint32(p[oldRecordLSN:])),
		Time:  start + int64(binary.LittleEndian.Uint32(p[oldRecordTime:])),
		Block: min(window+int(binary.LittleEndian.Uint16(p[oldRecordBlock:])), f.Blocks()-1),
		Place: int(binary.LittleEndian.Uint16(p[oldRecordPlace:])) << 3,
	}
}

// Seek returns the index of the first record from lsn on, or Records if there is none.
func (f *OldFooter) Seek(lsn LSN) int {
	block := f.SeekBlock(lsn)
	if block < 0 {
		return 0
	}
	window := f.Window(block)
	end := block + sort.Search(f.Blocks()-block, func(n int) bool { return f.Window(block+n) > window })
	first, distance := f.indexOf(window), lsn-f.firstOf(window)
	return first + sort.Search(f.indexOf(end)-first, func(n int) bool {
		return LSN(binary.LittleEndian.Uint32(f.records[oldRecordSize*(first+n)+oldRecordLSN:])) >= distance
	})
}

// SeekTime returns the index of the first record taken in at ms or later; Records when there is none.
func (f *OldFooter) SeekTime(ms int64) int {
	return sort.Search(f.Records(), func(i int) bool { return f.Record(i).Time >= ms })
}

// RecordIn returns the record that at names, in the raw bytes of its block, which Block has checked. Whether a record
// begins there only its own checksum tells.
func (f *OldFooter) RecordIn(raw []byte, at OldRecord) (Record, error) {
	record, err := RecordAt(raw, at.Place)
	if err != nil || record.LSN() != at.LSN || !record.Valid() {
		return nil, corrupt(int(f.Block(at.Block).Offset), at.LSN, "footer has a wrong place for the record")
	}
	return record, nil
}
