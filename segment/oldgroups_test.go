package segment

import (
	"bytes"
	"slices"
	"testing"
)

func groupedHeader() OldHeader {
	h := oldTestHeader
	h.Required |= FeatureSelective
	return h
}

func publishTo(lsn LSN, queue QueueID, header []byte, size int) Record {
	var b Batch
	b.BeginPublish(&PublishHead{Queues: []QueueID{queue}, Keys: []byte("\x00\x01q"), Header: header, BodySize: size})
	b.AppendBody(bytes.Repeat([]byte{byte(lsn)}, size))
	b.EndPublish()
	b.Seal(lsn, testEpoch, 0, 0)
	return b.Record(0)
}

// interleaved returns publishes with every second number, for several queues in turn.
func interleaved(n, queues, size int) (records []Record) {
	for i := range n {
		records = append(records, publishTo(LSN(200+2*i), QueueID(1+i%queues), nil, size))
	}
	return records
}

// rawBytesRead returns the size of the blocks that hold every n-th record, and of those records.
func rawBytesRead(f *OldFooter, records []Record, n int) (read, wanted int) {
	seen := map[int]bool{}
	for i := 0; i < len(records); i += n {
		wanted += len(records[i])
		if block := f.Record(i).Block; !seen[block] {
			seen[block] = true
			read += f.Block(block).Raw
		}
	}
	return read, wanted
}

func TestGroupedFileKeepsLogOrderAndSeparatesQueues(t *testing.T) {
	for _, c := range []struct{ records, queues, size int }{{1000, 100, 1000}, {10_000, 100, 1000}, {6000, 100, 21}, {40, 3, 300_000}, {3000, 1, 999}} {
		records := interleaved(c.records, c.queues, c.size)
		file, d := oldImage(t, groupedHeader(), records), oldDecoder(t)
		written, err := checkedOldFooter(file, testEpoch)
		scan, scanErr := ScanOld(file[:written.End], groupedHeader(), d)
		if err != nil || scanErr != nil || len(scan.Damages) > 0 || written.Records() != c.records || scan.Footer.Records() != c.records {
			t.Fatalf("%+v: %v, %v, %v", c, err, scanErr, scan.Damages)
		}
		raws := make([][]byte, written.Blocks())
		for i := range raws {
			raws[i], _ = d.Block(file, written.Block(i))
		}
		for i, at := range slices.Collect(written.All()) {
			got, err := written.RecordIn(raws[at.Block], at)
			if err != nil || !bytes.Equal(got, records[i]) || written.Record(i) != at || at.Time != int64(at.LSN) {
				t.Fatalf("%+v: record %d at %+v: %v", c, i, at, err)
			}
			if written.Seek(at.LSN) != i || written.Seek(at.LSN+1) != i+1 || written.SeekTime(at.Time) != i {
				t.Fatalf("%+v: record %d is found at %d", c, i, written.Seek(at.LSN))
			}
			if found := scan.Footer.Record(i); found.Time > at.Time || found != (OldRecord{at.LSN, found.Time, at.Block, at.Place}) {
				t.Fatalf("%+v: the scan finds %+v at %+v", c, at, found)
			}
		}
		if read, wanted := rawBytesRead(&written, records, c.queues); read > 3*wanted {
			t.Errorf("%+v: one queue decompresses %d bytes for %d", c, read, wanted)
		}
	}
}

func TestPrioritiesGetBlocksOfTheirOwn(t *testing.T) {
	var records []Record
	header := append(make([]byte, 12), "\xF8\x00\x04json\x01z\x00\x00\x00\x03\x01aV\x02"...)
	for i := range 200 {
		records = append(records, publishTo(LSN(200+i), 1, append(header, byte(i%10)), 1000))
	}
	f, err := checkedOldFooter(oldImage(t, groupedHeader(), records), testEpoch)
	if read, wanted := rawBytesRead(&f, records, 10); err != nil || read > wanted*11/10 {
		t.Errorf("one priority decompresses %d bytes for %d: %v", read, wanted, err)
	}
	for n := range header {
		priorityOf(header[:n]) // must not panic
	}
}

func TestScanOfAGroupedFileReportsEveryLostRecord(t *testing.T) {
	records := append(interleaved(60, 4, 30_000), publishTo(1000, 9, nil, 9000), publishTo(1001, 8, nil, 9000), publishTo(1002, 9, nil, 9000))
	file, d := oldImage(t, groupedHeader(), records), oldDecoder(t)
	f, _ := checkedOldFooter(file, testEpoch)
	for first := range f.Blocks() {
		for second := range first + 1 {
			damaged := bytes.Clone(file[:f.End])
			damaged[f.Block(first).Offset] ^= 1
			damaged[f.Block(second).Offset-blockHeaderSize] ^= 1
			scan, err := ScanOld(damaged, groupedHeader(), d)
			if err != nil {
				t.Fatal(err)
			}
			for at := range f.All() {
				i := scan.Footer.Seek(at.LSN)
				found := i < scan.Footer.Records() && scan.Footer.Record(i).LSN == at.LSN
				reported := slices.ContainsFunc(scan.Damages, func(d Damage) bool { return d.From <= at.LSN && at.LSN <= d.To })
				if lost := at.Block == first || at.Block == second; found == lost || lost && !reported {
					t.Fatalf("without blocks %d and %d: %+v: found %t, damages %v", first, second, at, found, scan.Damages)
				}
			}
		}
	}
}

func TestDigestsAddUpAcrossFiles(t *testing.T) {
	digest := func(records []Record) uint64 {
		f, _ := checkedOldFooter(oldImage(t, groupedHeader(), records), testEpoch)
		return f.Digest
	}
	records := interleaved(10, 3, 10)
	if whole := digest(records); whole != digest(records[:4])+digest(records[4:]) || whole == digest(records[1:]) || whole == digest(interleaved(10, 2, 10)) {
		t.Errorf("digest %x does not identify the records and their queues", whole)
	}
}

func TestGroupedFormatIsTheDocumentedOne(t *testing.T) {
	file := oldImage(t, groupedHeader(), interleaved(4, 2, 5000))
	golden(t, "grouped.hex", hexDump(file))
	golden(t, "grouped.txt", describeOld(t, file))
}
