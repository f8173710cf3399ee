package bodies

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/klauspost/compress/snappy"
	"github.com/twmb/avro"
)

const (
	// maxContainerSchema bounds the schema within a body, in bytes.
	maxContainerSchema = 64 << 10
	avroSyncBytes      = 16
	// blockValues is how many values a block counts as, since each restarts the decompressor.
	blockValues = 64
)

// containerSchema is a parsed schema with its text.
type containerSchema struct {
	text string
	root *avroType
}

func (s *containerSchema) load(text []byte) error {
	if s.root != nil && s.text == string(text) {
		return nil
	}
	if len(text) > maxContainerSchema {
		return limitError{"bytes in a container's schema", maxContainerSchema}
	}
	plain, err := plainAvro(text)
	if err != nil {
		return err
	}
	parsed, err := avro.Parse(plain, avroNames())
	if err != nil {
		return err
	}
	root, _, err := compileAvro(parsed)
	if err == nil {
		*s = containerSchema{string(text), root}
	}
	return err
}

// avroContainer writes the one record of an object container file, or else an array of its records.
func (d *Decoder) avroContainer(data []byte) error {
	var schema, codec []byte
	data, err := avroElements(data[len(avroContainer):], func(data []byte) ([]byte, error) {
		key, data, _ := avroBytes(data) // if it fails, so does the next
		value, data, err := avroBytes(data)
		switch string(key) {
		case "avro.schema":
			schema = value
		case "avro.codec":
			codec = value
		}
		return data, err
	})
	if err != nil || len(data) < avroSyncBytes {
		return errTruncated
	}
	if err := d.container.load(schema); err != nil {
		return err
	}
	d.out.raw("[")
	records, err := d.avroBlocks(string(codec), data[:avroSyncBytes], data[avroSyncBytes:])
	if records == 1 {
		d.out.json = slices.Delete(d.out.json, 0, 1)
	} else {
		d.out.raw("]")
	}
	return err
}

func (d *Decoder) avroBlocks(codec string, marker, data []byte) (records int64, err error) {
	for room := d.limit(); len(data) > 0 && err == nil; {
		n, rest, _ := avroLong(data) // if it fails, so does the next
		var block []byte
		if block, rest, err = avroBytes(rest); err != nil || n < 0 || !bytes.HasPrefix(rest, marker) {
			return 0, cmp.Or(err, errDamagedBlock)
		}
		if block, err = d.inflateBlock(codec, block, room); errors.Is(err, errLimit) {
			return 0, limitError{"bytes", d.limit()}
		}
		data, room, records = rest[len(marker):], room-len(block), records+n
		d.out.values += blockValues
		for ; n > 0 && err == nil; n-- {
			d.out.next()
			block, err = d.out.avro(d.container.root, block, 0)
		}
		err = cmp.Or(whole(block, err), d.out.check())
	}
	return records, err
}

var errDamagedBlock = errors.New("a block of the container is damaged")

func (d *Decoder) inflateBlock(codec string, block []byte, limit int) ([]byte, error) {
	switch codec {
	case "", "null":
		return block, nil
	case "zstandard":
		codec = "zstd"
	case "deflate":
	case "snappy":
		end := max(len(block)-crc32.Size, 0)
		if size, _ := snappy.DecodedLen(block[:end]); size > limit { // Decode reports the error
			return nil, errLimit
		}
		plain, err := snappy.Decode(nil, block[:end])
		if err != nil || crc32.ChecksumIEEE(plain) != binary.BigEndian.Uint32(block[end:]) {
			return nil, errDamagedBlock
		}
		return plain, nil
	default:
		return nil, fmt.Errorf("the codec %.40q is not supported", codec)
	}
	var plain bytes.Buffer
	err := d.inflater.undo(codec, block, &plain, limit)
	return plain.Bytes(), err
}
