package segment

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
)

// A reader decompresses whole blocks. If blocks were cut in log order, the consumer of one queue in a hundred would decompress the
// other 99 too. So the writer collects a run of records, and gives each set of queues blocks of its own.
const (
	// GroupedRun is how many raw bytes are regrouped together. A reader in log order keeps a whole run in memory.
	GroupedRun = 8 << 20
	// With FeatureComplete, a run grows up to longestRun while its groups have less than wantedGroup on average. Other files keep the
	// fixed length, because a repair must arrive at the blocks that a released version wrote.
	longestRun  = 4 * GroupedRun
	wantedGroup = 24 << 10
	// leastBlock is the size below which groups share a block. A smaller block would compress badly, and still cost a page to read.
	leastBlock = 8 << 10
)

// IsJump reports whether a consumer needs another disk read for its next record, given the bytes between that and its previous one, and
// the size of the previous one. Grouping saves such reads.
func IsJump(gap, previous int64) bool {
	const page, skippedShare = 4096, 3
	return gap >= max(page, skippedShare*previous)
}

// runRecord is a record that waits for its block.
type runRecord struct {
	record Record
	timeMs int64
}

// recordGroup is a list of records in ascending order.
type recordGroup struct {
	records []runRecord
	bytes   int // with padding
}

func (g *recordGroup) add(r runRecord) {
	g.records = append(g.records, r)
	g.bytes += align(len(r.record))
}

func (g *recordGroup) first() LSN { return g.records[0].record.LSN() }

// groupRecords returns the records of a run by their group keys.
func groupRecords(run []runRecord) map[string]*recordGroup {
	groups := map[string]*recordGroup{}
	var key []byte
	for _, r := range run {
		key = appendGroupKey(key[:0], r.record)
		g := groups[string(key)]
		if g == nil {
			g = &recordGroup{}
			groups[string(key)] = g
		}
		g.add(r)
	}
	return groups
}

// groupBlocks distributes a run over blocks, and returns them in the order of their first records. Publishes share no block with other
// records. The result depends only on the records, so that a repair arrives at the same blocks.
func groupBlocks(run []runRecord) (blocks []recordGroup) {
	groups := groupRecords(run)
	var shared recordGroup
	closeShared := func() {
		slices.SortFunc(shared.records, func(a, b runRecord) int { return cmp.Compare(a.record.LSN(), b.record.LSN()) })
		blocks, shared = shared.appendBlocks(blocks), recordGroup{}
	}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		g := groups[key]
		if key == "" || g.bytes >= leastBlock {
			blocks = g.appendBlocks(blocks)
			continue
		}
		shared.records, shared.bytes = append(shared.records, g.records...), shared.bytes+g.bytes
		if shared.bytes >= leastBlock {
			closeShared()
		}
	}
	closeShared()
	slices.SortFunc(blocks, func(a, b recordGroup) int { return cmp.Compare(a.first(), b.first()) })
	return blocks
}

// appendBlocks cuts the group into blocks of at most blockTarget bytes. A larger record is a block by itself.
func (g *recordGroup) appendBlocks(blocks []recordGroup) []recordGroup {
	for rest := g.records; len(rest) > 0; {
		n, bytes := 1, align(len(rest[0].record))
		for ; n < len(rest) && bytes+len(rest[n].record) <= blockTarget; n++ {
			bytes += align(len(rest[n].record))
		}
		blocks, rest = append(blocks, recordGroup{rest[:n], bytes}), rest[n:]
	}
	return blocks
}

// appendGroupKey appends the queues and the priority of a publish, and nothing for other records. A priority queue is drained one
// priority after another, like several queues.
func appendGroupKey(dst []byte, r Record) []byte {
	if r.Kind() != KindPublish {
		return dst
	}
	publish, _ := r.Publish()                               // a malformed publish may go into any group
	ids, _, set, isSet, _ := decodeRouteHead(publish.Route) // likewise
	if isSet {
		dst = appendRouteSetRef(append(dst, 0), set) // no list of queues begins with a zero
	}
	return append(append(dst, ids...), priorityOf(publish.Header))
}

// priorityOf returns the priority in an AMQP 0-9-1 content header, or 0 if it has none.
func priorityOf(header []byte) byte {
	const (
		flagsAt                                       = 12
		contentType, encoding, headers, mode, present = 0x80, 0x40, 0x20, 0x10, 0x08
	)
	if len(header) < flagsAt+2 || header[flagsAt]&present == 0 {
		return 0
	}
	flags, p := header[flagsAt], header[flagsAt+2:]
	if flags&contentType != 0 {
		_, p, _ = cutShortString(p)
	}
	if flags&encoding != 0 {
		_, p, _ = cutShortString(p)
	}
	skip := uint64(0)
	if flags&headers != 0 && len(p) >= 4 {
		skip = 4 + uint64(binary.BigEndian.Uint32(p))
	}
	if flags&mode != 0 {
		skip++
	}
	if skip >= uint64(len(p)) {
		return 0
	}
	return p[skip]
}
