package segment

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
)

const (
	// zstdBlock is how many raw bytes the writer's encoder compresses at once. A reader cannot decompress less.
	zstdBlock = 64 << 10
	// decodeSlack is spare capacity that lets zstd copy sixteen bytes at a time.
	decodeSlack = 64
)

// BlockReader decompresses one block after another into the same memory. Each result is valid until the next call. It is not safe for
// concurrent use, and need not be closed.
type BlockReader struct {
	decoder OldDecoder
	input   bytes.Reader
	raw     []byte
}

// NewBlockReader returns a BlockReader.
func NewBlockReader() (*BlockReader, error) {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxBatch), zstd.WithDecoderMaxWindow(GroupedRun))
	if err != nil {
		return nil, fmt.Errorf("zstd decoder: %w", err)
	}
	return &BlockReader{decoder: OldDecoder{d}}, nil
}

// Block is like [OldDecoder.Block].
func (r *BlockReader) Block(file []byte, b OldBlock) (_ []byte, err error) {
	r.raw, err = r.decoder.blockInto(r.raw, file, b)
	return r.raw, err
}

// Sample returns the checked first record of a block of publishes, in a file with [FeatureSelective]. All records of the block went to the
// same queues as that one. Sample returns nil after an error, and for a small block: that may mix queues (see groupBlocks), and sampling
// it would save nothing.
func (r *BlockReader) Sample(file []byte, b OldBlock) Record {
	if !b.sound(int64(len(file))) || b.Raw < max(2*leastBlock, zstdBlock*3/2) {
		return nil
	}
	stream := r.decoder.zstd
	r.input.Reset(file[b.Offset : b.Offset+int64(b.Compressed)])
	if stream.Reset(&r.input) != nil {
		return nil
	}
	defer func() { _ = stream.Reset(nil) }() // Block needs the stream's only decoder
	r.raw = slices.Grow(r.raw[:0], b.Raw)
	if _, err := io.ReadFull(stream, r.raw[:RecordHeaderSize]); err != nil {
		return nil
	}
	length := int(binary.LittleEndian.Uint32(r.raw[:RecordHeaderSize]))
	if length < RecordHeaderSize || length > b.Raw/2 {
		return nil
	}
	record := Record(r.raw[:length])
	if _, err := io.ReadFull(stream, record.Payload()); err != nil || record.LSN() != b.First || !record.Valid() {
		return nil
	}
	return record
}
