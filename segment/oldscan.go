package segment

import "encoding/binary"

// OldScan is what the blocks of an old-generation file hold, found without its footer.
type OldScan struct {
	Footer  OldFooter // rebuilt in memory of its own; a record has the time at which the latest block before it began
	Damages []Damage  // records From to To may be lost, unless Footer has them
}

// ScanOld reads every block of a file whose footer is damaged. The error is for blocks that contradict each
// other.
func ScanOld(data []byte, h OldHeader, decoder *OldDecoder) (OldScan, error) {
	s := oldScanner{header: h, data: data, decoder: decoder, next: h.First, damaged: -1, end: HeaderSize}
	s.minTime, s.maxTime, s.previous = h.Created, h.Created, -1<<63
	for at := HeaderSize; at <= len(data)-8 && !s.final; {
		switch {
		case s.take(at):
			at = int(s.end)
		case binary.LittleEndian.Uint64(data[at:]) == oldFooterMagic:
			at = len(data)
		default:
			if s.damaged < 0 {
				s.beginDamage(int64(at))
			}
			at += 8
		}
	}
	if s.damaged < 0 && !s.final && s.next <= h.Last {
		s.beginDamage(s.end)
	}
	if s.damaged >= 0 && s.lostFrom <= h.Last {
		s.lose(h.Last)
	}
	footer := s.table.appendFooter(nil, h, s.minTime, s.maxTime, s.end)
	var err error
	if s.out.Footer, err = parseOldFooter(footer, footer[:len(footer)-TrailerSize], int(s.end), h.Epoch); err == nil {
		err = s.out.Footer.Check()
	}
	return s.out, err
}

// oldScanner is the state of ScanOld.
type oldScanner struct {
	header  OldHeader
	data    []byte
	decoder *OldDecoder
	out     OldScan
	table   oldTable
	records []OldRecord // scratch

	next             LSN   // the least that the next block may begin with
	previous         int64 // time of the last block's records, ms
	minTime, maxTime int64
	end              int64 // where the last sound block ends
	damaged          int64 // where damage began that no sound block has ended yet; -1 = none
	lostFrom         LSN   // the first record that this damage may have taken
	final            bool  // the last block was found
}

// take adds the block at offset at if it is sound and can come next.
func (s *oldScanner) take(at int) bool {
	b, ok := parseBlockHeader(s.data, at, s.header.Epoch)
	if !ok || b.First < s.next || b.last > s.header.Last || b.MinTime < s.previous {
		return false
	}
	raw, err := s.decoder.Block(s.data, b.OldBlock)
	joins := b.flags&blockJoins != 0
	if err != nil || !joins && s.table.overlaps(b.First) || !s.list(b, raw) {
		return false
	}
	if s.damaged >= 0 && !joins { // a lost block may reach to the end of its window
		s.lose(b.First - 1)
	}
	if len(s.table.blocks) == 0 {
		s.minTime, s.maxTime = b.MinTime, b.MinTime
	}
	s.table.add(b.OldBlock, 0, s.records)
	s.maxTime, s.previous, s.next = max(s.maxTime, b.maxTime, b.MinTime), b.MinTime, s.table.last+1
	if b.flags&blockJoined != 0 {
		s.next = b.First + 1
	}
	s.end, s.final = int64(align(int(b.Offset)+b.Compressed)), b.flags&blockFinal != 0
	return true
}

func (s *oldScanner) beginDamage(at int64) { s.damaged, s.lostFrom = at, s.next }

// lose ends the damage, and notes that records up to to may be lost.
func (s *oldScanner) lose(to LSN) {
	s.out.Damages = append(s.out.Damages, Damage{
		Offset: s.damaged, Batch: s.lostFrom, From: s.lostFrom, To: to, Reason: "damaged blocks; the records that compaction had kept are lost",
	})
	s.damaged = -1
}

// list puts the records of a block into s.records, and reports whether they agree with its header.
func (s *oldScanner) list(b blockHeader, raw []byte) bool {
	s.records = s.records[:0]
	previous := LSN(0)
	for place, record := range BlockRecords(raw) {
		if record.LSN() <= previous {
			return false
		}
		previous = record.LSN()
		s.records = append(s.records, OldRecord{LSN: previous, Time: b.MinTime, Place: place})
	}
	return len(s.records) == b.Count && s.records[0].LSN == b.First && previous == b.last
}
