package segment

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// Each row must appear in its section of docs/spec/format.md, with the offset that the code uses.
func TestDocumentedOffsetsMatchTheCode(t *testing.T) {
	page, err := os.ReadFile("../docs/spec/format.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]string{}
	name := ""
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "#") {
			name = strings.Trim(line, "# \n")
		}
		sections[name] += line
	}
	for _, row := range []struct {
		section string
		offset  int
		rest    string
	}{
		{"Segment header", headerVersion, "u32 | version, 1 |"},
		{"Segment header", headerLength, fmt.Sprintf("u32 | header length, %d |", HeaderSize)},
		{"Segment header", headerCRC, "u32 | header checksum"},
		{"Segment header", headerShard, "u32 | shard |"},
		{"Segment header", headerRequired, "u64 | required feature bits |"},
		{"Segment header", headerOptional, "u64 | optional feature bits |"},
		{"Segment header", headerEpoch, "u64 | epoch |"},
		{"Segment header", headerBase, "u64 | base"},
		{"Segment header", headerCreated, "i64 | creation time |"},
		{"Segment header", headerFileSize, "u64 | file size"},
		{"Batch header", batchCRC, "u32 | batch checksum |"},
		{"Batch header", batchLength, "u32 | batch length"},
		{"Batch header", batchCount, "u32 | record count"},
		{"Batch header", batchEpoch, "u64 | segment's epoch |"},
		{"Batch header", batchFirst, "u64 | first record's number |"},
		{"Batch header", batchTime, "i64 | time"},
		{"Batch header", batchTerm, "u64 | Raft term"},
		{"Batch header", batchIndex, "u64 | Raft index"},
		{"Batch header", batchSynced, "u64 | synced watermark"},
		{"Batch header", batchFlags, "u32 | batch flags"},
		{"Batch header", BatchHeaderSize, "| the records"},
		{"Record", recordLength, "u32 | record length"},
		{"Record", recordCRC, "u32 | record checksum |"},
		{"Record", recordLSN, "u64 | record number |"},
		{"Record", recordTime, "i64 | time"},
		{"Record", recordKind, "u8 | kind |"},
		{"Record", recordFlags, "u8 | record flags"},
		{"Record", recordKeys, "u16 | keys length"},
		{"Record", recordVHost, "u32 | virtual host |"},
		{"Record", RecordHeaderSize, "| payload |"},
		{"Record", int(KindPublish), "publish |"},
		{"Record", int(KindSettle), "settle |"},
		{"Record", int(KindHorizon), "horizon |"},
		{"Record", int(KindTopology), "topology |"},
		{"Record", int(KindTopologySnapshot), "topology snapshot |"},
		{"Record", int(KindRouteSet), "route set |"},
		{"Record", int(KindConsumer), "consumer |"},
		{"Record", int(KindStart), "start |"},
		{"Publish", publishRoute, "u32 | route length |"},
		{"Publish", publishHeader, "u32 | content header length |"},
		{"Publish", publishFixed, "| route |"},
		{"Settle", settleQueue, "u64 | settled queue |"},
		{"Settle", settleReason, "u8 | reason"},
		{"Settle", settleRest, "| references, mark, wait, and ranges"},
		{"Route set", routeSetFixed, "uvarint | queue count"},
		{"Footer", footerEpoch, "u64 | footer's epoch |"},
		{"Footer", footerFirst, "u64 | first record's number"},
		{"Footer", footerLast, "u64 | last record's number"},
		{"Footer", footerCount, "u32 | record count"},
		{"Footer", footerSets, "u32 | route-set record count |"},
		{"Footer", footerMin, "i64 | time of the first batch |"},
		{"Footer", footerMax, "i64 | time of the last batch |"},
		{"Footer", footerSynced, "u64 | highest synced watermark"},
		{"Footer", footerEnd, "u64 | data end"},
		{"Footer", footerFlags, "u32 | footer flags"},
		{"Footer", footerTables, "u32 | checksum of the tables"},
		{"Footer", footerHead, "u32 each | position of every record"},
		{"Trailer", trailerEpoch, "u64 | trailer's epoch |"},
		{"Trailer", trailerFooter, "u64 | footer's offset"},
		{"Trailer", trailerLength, "u64 | footer's length |"},
		{"Trailer", trailerCRC, "u32 | checksum of the footer's head |"},
		{"Trailer", trailerSelf, "u32 | checksum of the trailer"},
		{"Compacted file header", headerVersion, "u32 | version, 1 |"},
		{"Compacted file header", headerLength, fmt.Sprintf("u32 | header length, %d |", HeaderSize)},
		{"Compacted file header", headerCRC, "u32 | header checksum"},
		{"Compacted file header", headerShard, "u32 | shard |"},
		{"Compacted file header", headerRequired, "u64 | required feature bits |"},
		{"Compacted file header", headerOptional, "u64 | optional feature bits |"},
		{"Compacted file header", headerEpoch, "u64 | epoch"},
		{"Compacted file header", oldFirst, "u64 | first record's number |"},
		{"Compacted file header", oldLast, "u64 | last record's number |"},
		{"Compacted file header", oldCreated, "i64 | creation time |"},
		{"Compacted file header", oldFields, "4024 bytes | zero |"},
		{"Block", blockCRC, "u32 | block header checksum"},
		{"Block", blockEpoch, "u64 | file's epoch |"},
		{"Block", blockFirst, "u64 | number of its first record |"},
		{"Block", blockLast, "u64 | number of its last record |"},
		{"Block", blockMin, "i64 | append time of its first record |"},
		{"Block", blockMax, "i64 | append time of its last record |"},
		{"Block", blockCompressed, "u32 | compressed length |"},
		{"Block", blockRaw, "u32 | raw length |"},
		{"Block", blockRawCRC, "u32 | checksum of the raw bytes |"},
		{"Block", blockCount, "u32 | record count |"},
		{"Block", blockFlags, "u32 | block flags"},
		{"Block", blockUnused, "u32 | zero |"},
		{"Block", blockHeaderSize, "| one zstd frame"},
		{"Compacted file footer", oldFooterEpoch, "u64 | file's epoch |"},
		{"Compacted file footer", oldFooterFirst, "u64 | first record's number"},
		{"Compacted file footer", oldFooterLast, "u64 | last record's number"},
		{"Compacted file footer", oldFooterMin, "i64 | time of the first batch"},
		{"Compacted file footer", oldFooterMax, "i64 | time of the last batch"},
		{"Compacted file footer", oldFooterRaw, "u64 | raw length of all blocks |"},
		{"Compacted file footer", oldFooterEnd, "u64 | data end"},
		{"Compacted file footer", oldFooterBlocks, "u32 | count of blocks |"},
		{"Compacted file footer", oldFooterRecords, "u32 | record count |"},
		{"Compacted file footer", oldFooterUnused, "u32 | zero |"},
		{"Compacted file footer", footerTables, "u32 | checksum of the tables"},
		{"Compacted file footer", footerHead, fmt.Sprintf("%d bytes each | the blocks", oldBlockSize)},
		{"Block entry", oldBlockOffset, "u64 | offset of the zstd frame |"},
		{"Block entry", oldBlockFirst, "u64 | its first record's number |"},
		{"Block entry", oldBlockMin, "i64 | time of its first record |"},
		{"Block entry", oldBlockCompressed, "u32 | compressed length |"},
		{"Block entry", oldBlockRaw, "u32 | raw length |"},
		{"Block entry", oldBlockCRC, "u32 | checksum of the raw bytes |"},
		{"Block entry", oldBlockCount, "u32 | record count |"},
		{"Block entry", oldBlockIndex, "u32 | records in earlier blocks |"},
		{"Record entry", oldRecordLSN, "u32 | record's number minus"},
		{"Record entry", oldRecordTime, "u32 | append time in ms"},
		{"Record entry", oldRecordPlace, "u16 | position in the raw bytes"},
		{"Record entry", oldRecordBlock, "u16 | its block"},
		{"Block entry", oldBlockMember, "u16 | earlier blocks of its window |"},
		{"Block entry", oldBlockFlags, "u16 | flags"},
		{"Trailer", trailerDigest, "u64 | digest"},
		{"Trailer", trailerDigestCRC, "u32 | checksum of the digest"},
	} {
		want := fmt.Sprintf("\n| %d | %s", row.offset, row.rest)
		if !strings.Contains(sections[row.section], want) {
			t.Errorf("section %q has no row %q", row.section, want[1:])
		}
	}
}
