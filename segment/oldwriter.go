package segment

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// OldWriter builds an old-generation file. Records are added in the order of their numbers. Take returns the finished
// bytes, which the caller appends to the file. Finish adds the footer. The writer keeps twelve bytes for each record in memory, and one
// run of records: a block, or with FeatureSelective in the header a [GroupedRun]. It is not safe for concurrent use.
type OldWriter struct {
	header  OldHeader
	encoder *zstd.Encoder
	at      int64  // where out begins in the file
	out     []byte // finished, not taken
	table   oldTable
	digest  uint64
	last    LSN   // added last
	lastMs  int64 // its time

	run    recordGroup // the records that are not in a block yet
	extra  int         // bytes by which the run may exceed GroupedRun
	spaces [][]byte    // the memory of run; each has a capacity of blockTarget
	space  int         // the one that is being filled

	skips map[string]int // by group key, how many more blocks are stored without an attempt to compress them

	// Scratch.
	queues   []QueueID
	rerouted []byte
	raw      []byte
	places   []OldRecord
}

// NewOldWriter starts a file; its header is the first thing to take.
func NewOldWriter(h OldHeader) (*OldWriter, error) {
	level := zstd.SpeedDefault
	if h.Required&FeatureSelective != 0 { // the messages of one queue are so alike that this level compresses them as well
		level = zstd.SpeedFastest
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false),
		zstd.WithEncoderLevel(level), zstd.WithWindowSize(4*blockTarget))
	if err != nil {
		return nil, fmt.Errorf("zstd encoder: %w", err)
	}
	return &OldWriter{header: h, encoder: encoder, out: AppendOldHeader(nil, h), skips: map[string]int{}}, nil
}

func (w *OldWriter) groups() bool { return w.header.Required&FeatureSelective != 0 }

// Add adds a record as it is. timeMs is when the log took it in, which must not decrease.
func (w *OldWriter) Add(r Record, timeMs int64) error {
	lsn := r.LSN()
	if lsn <= w.last || lsn < w.header.First || lsn > w.header.Last || timeMs < w.lastMs {
		return fmt.Errorf("old-generation file: record %d of %d ms cannot follow record %d of %d ms", lsn, timeMs, w.last, w.lastMs)
	}
	if len(w.run.records) > 0 && !w.fitsRun(r, timeMs) && !(w.extendRun() && w.fitsRun(r, timeMs)) {
		w.closeRun(0)
	}
	w.run.add(runRecord{w.copyOf(r), timeMs})
	w.addToDigest(r)
	w.last, w.lastMs = lsn, timeMs
	return nil
}

// fitsRun reports whether the run has room for a record, and the footer can express its distance from the first.
func (w *OldWriter) fitsRun(r Record, timeMs int64) bool {
	limit := blockTarget
	if w.groups() {
		limit = GroupedRun + w.extra
	}
	return w.run.bytes+len(r) <= limit && r.LSN()-w.run.first() <= math.MaxUint32 && timeMs-w.run.records[0].timeMs <= math.MaxUint32
}

// extendRun enlarges the run if its groups would otherwise get small blocks. It reports whether it did.
func (w *OldWriter) extendRun() bool {
	if w.header.Required&FeatureComplete == 0 || GroupedRun+w.extra == longestRun || w.run.bytes >= wantedGroup*len(groupRecords(w.run.records)) {
		return false
	}
	w.extra += GroupedRun
	return true
}

// copyOf returns a copy that is valid until the run is closed. Its padding lies within its capacity.
func (w *OldWriter) copyOf(r Record) Record {
	if len(r) > blockTarget/4 {
		return append(make([]byte, 0, align(len(r))), r...)
	}
	if w.space < len(w.spaces) && len(w.spaces[w.space])+len(r) > blockTarget {
		w.space++
	}
	if w.space == len(w.spaces) {
		w.spaces = append(w.spaces, make([]byte, 0, blockTarget))
	}
	var padding [7]byte
	start := len(w.spaces[w.space])
	w.spaces[w.space] = append(append(w.spaces[w.space], r...), padding[:-len(r)&7]...)
	return w.spaces[w.space][start : start+len(r)]
}

func (w *OldWriter) addToDigest(r Record) {
	hash := mix(uint64(r.LSN()))
	w.digest += hash
	if !r.IsRouted() {
		return
	}
	publish, _ := r.Routed()                  // a malformed publish counts without its queues
	if w.header.Required&FeatureErased != 0 { // so that no file with the message can stand in for this one
		w.digest += mix(hash + uint64(checksum(publish.Body)))
	}
	w.queues, _ = publish.AppendQueues(w.queues[:0])
	for _, id := range w.queues {
		w.digest += mix(hash + uint64(id))
	}
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xBF58476D1CE4E5B9
	x = (x ^ x>>27) * 0x94D049BB133111EB
	return x ^ x>>31
}

// AddPublish adds a publish, erased or not, and replaces its route with the queues that still need it.
func (w *OldWriter) AddPublish(r Record, queues []QueueID, timeMs int64) error {
	publish, err := r.Routed()
	if err != nil {
		return err
	}
	if w.queues, err = publish.AppendQueues(w.queues[:0]); err != nil {
		return err
	}
	if _, interned := publish.Set(); !interned && slices.Equal(w.queues, queues) {
		return w.Add(r, timeMs)
	}
	rerouted := appendRerouted(w.rerouted[:0], r, publish, queues)
	if len(rerouted) > MaxRecord {
		return fmt.Errorf("%w: record %d with %d queues", ErrTooLarge, r.LSN(), len(queues))
	}
	if cap(rerouted) <= keepBytes {
		w.rerouted = rerouted
	}
	return w.Add(rerouted, timeMs)
}

// appendRerouted appends a publish record with another route, and a new checksum.
func appendRerouted(dst []byte, r Record, p Publish, queues []QueueID) []byte {
	start := len(dst)
	dst = append(dst, r[:RecordHeaderSize+publishFixed]...)
	route := len(dst)
	_, old, _ := cutOffsets(p.Route)
	old, _ = skipLink(old) // the caller has checked the route
	_, old, _ = cutDue(old)
	dst = append(dst, p.Route[:len(p.Route)-len(old)]...) // everything before the queues stays
	dst = appendRoute(dst, queues)
	binary.LittleEndian.PutUint32(dst[start+RecordHeaderSize+publishRoute:], uint32(len(dst)-route))
	dst = append(dst, p.Keys...)
	dst = append(dst, p.Header...)
	dst = append(dst, p.Body...)
	Record(dst[start:]).reseal()
	return dst
}

// WithPayload returns a copy of a record other than a publish, with another payload.
func (r Record) WithPayload(payload []byte) Record {
	changed := slices.Concat(r[:RecordHeaderSize], payload)
	changed.reseal()
	return changed
}

// reseal sets the length and the checksum of a record that has been changed.
func (r Record) reseal() {
	binary.LittleEndian.PutUint32(r[recordLength:], uint32(len(r)))
	binary.LittleEndian.PutUint32(r[recordCRC:], r.checksum())
}

// closeRun writes the run's blocks. lastFlags are for the last of them.
func (w *OldWriter) closeRun(lastFlags uint32) {
	blocks := []recordGroup{w.run}
	if w.groups() {
		blocks = groupBlocks(w.run.records)
	}
	for i, block := range blocks {
		start := len(w.out)
		h := w.appendBlock(block)
		if i == len(blocks)-1 {
			h.flags |= lastFlags
		} else if w.table.overlaps(blocks[i+1].first()) {
			h.flags |= blockJoined
		}
		h.put(w.out[start:], w.header.Epoch)
	}
	clear(w.run.records)
	w.run, w.extra, w.space = recordGroup{records: w.run.records[:0]}, 0, 0
	for i := range w.spaces {
		w.spaces[i] = w.spaces[i][:0]
	}
}

// appendBlock compresses a block into out, after room for its header, and adds it to the table.
func (w *OldWriter) appendBlock(block recordGroup) blockHeader {
	raw, first, last := w.layOut(block), block.records[0], block.records[len(block.records)-1]
	w.out = append(w.out, make([]byte, blockHeaderSize)...)
	start := len(w.out)
	w.encode(raw, first.record)
	h := blockHeader{last: last.record.LSN(), maxTime: last.timeMs, OldBlock: OldBlock{
		Offset: w.at + int64(start), First: block.first(), MinTime: first.timeMs,
		Compressed: len(w.out) - start, Raw: len(raw), CRC: checksum(raw), Count: len(block.records),
	}}
	w.out = append(w.out, make([]byte, -len(w.out)&7)...)
	if w.table.overlaps(h.First) {
		h.flags = blockJoins
	}
	flags := uint16(0)
	if w.groups() && first.record.Kind() == KindPublish && !slices.ContainsFunc(block.records, func(r runRecord) bool { return isMovedCopy(r.record) }) {
		flags = oldOnlyPublishes
	}
	w.table.add(h.OldBlock, flags, w.places)
	return h
}

// Compression is half of a regrouping's CPU time, and publishers may wait for that. So if a queue's block has shrunk by less than one
// part in leastSaving, its next skippedBlocks are stored as they are.
const (
	leastSaving   = 8
	skippedBlocks = 7
)

// encode appends a block's frame to out.
func (w *OldWriter) encode(raw []byte, first Record) {
	if w.header.Required&FeatureComplete == 0 || len(raw) < 2*leastBlock || len(raw) > blockTarget { // a smaller block may be shared
		w.out = w.encoder.EncodeAll(raw, w.out)
		return
	}
	key, start := string(appendGroupKey(nil, first)), len(w.out)
	if w.skips[key] > 0 {
		w.skips[key]--
		w.out = appendStoredFrame(w.out, raw)
		return
	}
	w.out = w.encoder.EncodeAll(raw, w.out)
	if len(w.out)-start > len(raw)-len(raw)/leastSaving {
		w.skips[key] = skippedBlocks
	}
}

// appendStoredFrame appends a zstd frame of raw blocks (RFC 8878, section 3.1.1). The library has no level that skips the search for matches.
func appendStoredFrame(dst, raw []byte) []byte {
	const (
		magic      = 0xFD2FB528
		descriptor = 2<<6 | 1<<5 // a content size of four bytes, which is also the window
		maxBlock   = 128 << 10
	)
	dst = append(binary.LittleEndian.AppendUint32(dst, magic), descriptor)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(raw)))
	for len(raw) > 0 {
		n := min(len(raw), maxBlock)
		header := n << 3
		if n == len(raw) {
			header |= 1 // the last block
		}
		dst = append(append(dst, byte(header), byte(header>>8), byte(header>>16)), raw[:n]...)
		raw = raw[n:]
	}
	return dst
}

// layOut returns the raw bytes of a block, and lists its records in w.places.
func (w *OldWriter) layOut(block recordGroup) []byte {
	w.raw, w.places = w.raw[:0], w.places[:0]
	for _, r := range block.records {
		w.places = append(w.places, OldRecord{LSN: r.record.LSN(), Time: r.timeMs, Place: len(w.raw)})
		padded := r.record[:align(len(r.record))]
		if len(block.records) == 1 { // it may be very large
			return padded
		}
		w.raw = append(w.raw, padded...)
	}
	return w.raw
}

// Take returns the bytes that are finished, and where they belong in the file. They hold until the writer is
// used again.
func (w *OldWriter) Take() (bytes []byte, at int64) {
	bytes, at = w.out, w.at
	w.at += int64(len(bytes))
	w.out = w.out[:0]
	if cap(w.out) > 2*GroupedRun {
		w.out = nil
	}
	return bytes, at
}

// Finish closes the last block and adds footer and trailer. The times are those of the batches that the file
// stands for, ms. Nothing may be added afterwards.
func (w *OldWriter) Finish(minTime, maxTime int64) {
	if len(w.run.records) > 0 {
		w.closeRun(blockFinal)
	}
	at := w.at + int64(len(w.out))
	w.out = w.table.appendFooter(w.out, w.header, minTime, maxTime, at)
	if t := w.out[len(w.out)-TrailerSize:]; w.groups() {
		binary.LittleEndian.PutUint64(t[trailerDigest:], w.digest)
		binary.LittleEndian.PutUint32(t[trailerDigestCRC:], checksum(t[trailerDigest:trailerDigestCRC]))
	}
}
