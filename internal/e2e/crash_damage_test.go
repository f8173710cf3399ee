package e2e_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// tailDamage corrupts a log after the last offset that is guaranteed durable.
// used is the end of the last batch.
type tailDamage struct {
	name string
	do   func(data []byte, safe, used int, random *rand.Rand) []byte
}

var tailDamages = []tailDamage{
	{"cut", func(data []byte, safe, used int, random *rand.Rand) []byte {
		return data[:safe+random.IntN(max(used-safe, 1))]
	}},
	{"zeroed", func(data []byte, safe, used int, random *rand.Rand) []byte {
		clear(data[safe+random.IntN(max(used-safe, 1)):])
		return data
	}},
	{"flipped", func(data []byte, safe, used int, random *rand.Rand) []byte {
		end := min(used+4096, len(data)) // includes space not written yet
		for range 1 + random.IntN(20) {
			if end > safe {
				data[safe+random.IntN(end-safe)] ^= byte(1 + random.IntN(255))
			}
		}
		return data
	}},
}

// damageTail damages the newest segment after the last confirmed message, as a
// machine crash might.
func damageTail(dir string, confirmed []messageID, damage tailDamage, random *rand.Rand) error {
	paths, err := filepath.Glob(filepath.Join(dir, "log", strings.Repeat("[0-9]", 20)+".seg"))
	if err != nil || len(paths) == 0 {
		return fmt.Errorf("log of %s: no segments, %v", dir, err)
	}
	newest := slices.Max(paths)
	data, err := os.ReadFile(newest)
	if err != nil {
		return err
	}
	ends := batchEnds(data)
	if len(ends) == 0 {
		return nil // the segment was just started
	}
	// Keep the segment's first batch, which holds the topology snapshot: older
	// segments and the index may be gone.
	safe := ends[0]
	for _, id := range confirmed {
		// A message in an older or recycled segment needs no protection here.
		if at := bytes.LastIndex(data, id.prefix()); at >= 0 {
			i, _ := slices.BinarySearch(ends, at)
			if i == len(ends) {
				return fmt.Errorf("%s: %v at %d is in no batch", newest, id, at)
			}
			safe = max(safe, ends[i])
		}
	}
	return os.WriteFile(newest, damage.do(data, safe, ends[len(ends)-1], random), 0o640)
}

// batchEnds returns the end offset of each batch in a segment.
func batchEnds(segment []byte) []int {
	var ends []int
	epoch := segment[brokertest.HeaderEpochAt : brokertest.HeaderEpochAt+8]
	for at := brokertest.SegmentHeaderSize; at+brokertest.BatchHeaderSize <= len(segment); {
		batch := segment[at:]
		if binary.LittleEndian.Uint32(batch) != brokertest.BatchMagic || !bytes.Equal(batch[brokertest.BatchEpochAt:brokertest.BatchEpochAt+8], epoch) {
			break
		}
		at += int(binary.LittleEndian.Uint32(batch[brokertest.BatchLengthAt:]))
		ends = append(ends, at)
	}
	return ends
}
