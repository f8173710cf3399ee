package segment

import "encoding/binary"

// Version is the format version this package writes; it reads every version up to it.
const Version = 1

// Layout of the segment header behind the common fields (commonheader.go).
const (
	headerBase     = 48 // u64
	headerCreated  = 56 // i64 ms
	headerFileSize = 64 // u64
)

// FeatureOld is the required feature bit of a segment that may have old-generation files beside it. A reader that does not know these
// files would take their records for lost.
const FeatureOld uint64 = 1 << 0

// FeatureSettleReferences is the required feature bit of a file whose settles may name consumers and successors or tell of
// returns, and that may have records of the kinds KindConsumer and KindStart. A reader that does not know it would take returned
// messages for removed.
const FeatureSettleReferences uint64 = 1 << 1

// FeatureContinues is the required feature bit of a file, of either kind, that does not begin with a topology snapshot although the log
// has them. It needs the snapshot of an older file, which must not be removed before this one. A writer that does not know the bit
// would remove it.
const FeatureContinues uint64 = 1 << 2

// FeatureMessagesOnly is the required feature bit of an old-generation file from which compaction has removed the topology: topology
// records, topology snapshots and horizons. The newest topology snapshot of the log, which is in a newer file, has what exists; any topology
// records that remain are only history. A reader that does not know the bit would take the messages for those of unknown queues.
const FeatureMessagesOnly uint64 = 1 << 3

// FeatureWholeState is the required feature bit of a file, of either kind, whose records may hold state that earlier versions kept
// outside the log or not at all, such as delivery counts and used ids: see docs/spec/format.md. A reader that does not know the bit would
// misread those records or lose that state.
const FeatureWholeState uint64 = 1 << 4

// FeatureReplicated is the required feature bit of a segment that a cluster member wrote. Its batches have terms and indexes, and it may
// have records of the kind KindMembers. A writer that does not know the bit would append records that the other members lack.
const FeatureReplicated uint64 = 1 << 5

// FeatureBridges is the required feature bit of a file, of either kind, whose records may describe shovels and federation. A reader that
// does not know the bit would drop them, and its tools would print their passwords.
const FeatureBridges uint64 = 1 << 6

// FeatureSelective is the required feature bit of a file that is laid out for reading only some of its records. The footer of such a
// segment may have [EntryFlags], and the blocks of such an old-generation file are grouped by queue. A reader that does not know the bit
// would take the tables for damaged.
const FeatureSelective uint64 = 1 << 7

// FeatureComplete is the required feature bit of an old-generation file that has every record of its range, settled messages included.
// It may be part of the history. A reader that does not know the bit would take the history for shorter than it is.
const FeatureComplete uint64 = 1 << 8

// FeatureErased is the required feature bit of an old-generation file that was rewritten for an erasure, or made from such a file. It may
// have erased messages, and its publishes may refer to its route sets. A reader that does not know the bit would take both for damage.
const FeatureErased uint64 = 1 << 9

// FeatureLinkKinds is the required feature bit of a file, of either kind, whose publishes may have any [Link], and not only a plain one.
// A reader that does not know the bit would take their routes for damaged.
const FeatureLinkKinds uint64 = 1 << 10

// The required feature bits that this build sets in every segment and in every old-generation file. It also understands
// FeatureContinues, FeatureSelective and FeatureLinkKinds, in a segment FeatureReplicated, and in an old-generation file
// FeatureMessagesOnly, FeatureComplete and FeatureErased.
const (
	RequiredInSegments = SegmentFeatures | FeatureWholeState | FeatureBridges
	RequiredInOldFiles = OldFeatures | FeatureWholeState | FeatureBridges
)

// The required feature bits of files without FeatureWholeState.
const (
	SegmentFeatures = FeatureOld | FeatureSettleReferences
	OldFeatures     = FeatureSettleReferences
)

// segmentHeader describes the header of a segment; constant after start.
var segmentHeader = headerKind{magic: "MILLRACE", version: Version, required: RequiredInSegments | FeatureContinues | FeatureReplicated | FeatureSelective | FeatureLinkKinds, end: headerFileSize + 8}

// Header is what the first page of a segment says.
type Header struct {
	Version  uint32
	Shard    uint32
	Required uint64 // feature bits that a reader must know
	Optional uint64 // feature bits that a reader may ignore
	Epoch    uint64 // unique per use of a file, increasing per shard
	Base     LSN    // number of the first record
	Created  int64  // ms
	FileSize int64  // size of the file when it was taken into use
}

// AppendHeader appends the page that says h; the version is always Version.
func AppendHeader(dst []byte, h Header) []byte {
	dst, page := segmentHeader.begin(dst, commonHeader{shard: h.Shard, required: h.Required, optional: h.Optional, epoch: h.Epoch})
	binary.LittleEndian.PutUint64(page[headerBase:], uint64(h.Base))
	binary.LittleEndian.PutUint64(page[headerCreated:], uint64(h.Created))
	binary.LittleEndian.PutUint64(page[headerFileSize:], uint64(h.FileSize))
	sealHeader(page)
	return dst
}

// ParseHeader reads the first page of a segment. Errors match ErrFormat (no segment), ErrCorrupt
// (damaged), ErrVersion or ErrFeature (sound, but this build is too old for it).
func ParseHeader(page []byte) (Header, error) {
	p, err := segmentHeader.parse(page)
	if err != nil {
		return Header{}, err
	}
	h := Header{
		Version: p.version, Shard: p.shard, Required: p.required, Optional: p.optional, Epoch: p.epoch,
		Base:     LSN(binary.LittleEndian.Uint64(page[headerBase:])),
		Created:  int64(binary.LittleEndian.Uint64(page[headerCreated:])),
		FileSize: int64(binary.LittleEndian.Uint64(page[headerFileSize:])),
	}
	if h.Base == 0 {
		return Header{}, errImpossibleHeader
	}
	return h, nil
}
