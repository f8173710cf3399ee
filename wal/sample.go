package wal

import (
	"fmt"
	"sort"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace-mq/millrace/segment"
)

// A sample is as large as one block of an old-generation file, and comes from evenly spaced parts of a segment.
const (
	sampleParts     = 4
	samplePartBytes = 64 << 10
)

// CompressedSize estimates the bytes that all records of a sealed segment would take in an old-generation file. base is its first record.
// The sample leaves out batch headers, so all members of a cluster get the same result.
func (l *Log) CompressedSize(base segment.LSN) (int64, error) {
	var sample []byte
	var info SegmentInfo
	if err := withSealed(&l.fileList, base, func(s *segmentFile) (err error) {
		if s.old != nil {
			return ErrGone
		}
		info = s.info()
		sample, err = s.sample()
		return err
	}); err != nil {
		return 0, fmt.Errorf("sample segment %d: %w", base, err)
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(sampleParts*samplePartBytes))
	if err != nil {
		return 0, fmt.Errorf("sample %s: %w", info.Path, err)
	}
	const tableEntry = 12 // bytes of the footer for each record
	blocks := (info.End - segment.HeaderSize) * int64(len(encoder.EncodeAll(sample, nil))) / int64(max(len(sample), 1))
	return blocks + tableEntry*int64(info.Last+1-base), nil
}

// sample chooses its parts by offset, so that a few large records count for as much as they take. The caller holds a lease.
func (s *segmentFile) sample() (sample []byte, err error) {
	p, end, count := s.checkedPlaces(), s.end.Load(), int(s.lastLSN()+1-s.base)
	place := func(i int) int64 { return s.place(p, s.base+segment.LSN(i)) }
	stride := (end - segment.HeaderSize) / sampleParts
	for part := range int64(sampleParts) {
		from := segment.HeaderSize + part*stride
		to := from + min(stride, samplePartBytes)
		s.pages(from, to).fetch()
		for i := max(sort.Search(count, func(i int) bool { return place(i) > from })-1, 0); i < count && place(i) < to; i++ {
			at := place(i)
			record, err := segment.RecordAt(s.mapping.Bytes()[:end], int(at))
			if err != nil {
				return nil, err
			}
			if first, last := max(from-at, 0), min(to-at, int64(len(record))); first < last {
				sample = append(sample, record[first:last]...)
			}
		}
	}
	return sample, nil
}
