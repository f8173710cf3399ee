package powercut

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
)

const (
	pageSize   = 4096
	sectorSize = 512
)

// image is a file as the disk has it.
type image struct {
	durable  []byte
	syncedAt int     // the moment at which that sync began
	writes   []write // since then
}

type write struct {
	moment int
	at     int64
	data   []byte
}

func readAll(file *os.File) ([]byte, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	data := make([]byte, info.Size())
	n, err := file.ReadAt(data, 0)
	if errors.Is(err, io.EOF) { // it was truncated meanwhile
		err = nil
	}
	return data[:n], err
}

// sync makes the contents of a moment durable, unless a later sync has finished first.
func (i *image) sync(moment int, data []byte) {
	if moment >= i.syncedAt {
		i.durable, i.syncedAt = data, moment
		i.writes = slices.DeleteFunc(i.writes, func(w write) bool { return w.moment <= moment })
	}
}

// These can happen to the unsynced writes of a file.
const (
	allLost = iota
	allKept
	tornByPages
	tornBySectors
	fates
)

// remains returns what a cut leaves of a file that has the contents now.
func (i *image) remains(now []byte, random *rand.Rand) []byte {
	writes := append(slices.Clone(i.writes), write{data: now}) // the last stands for the writes that the disk has not seen
	data := slices.Clone(i.durable)
	for _, w := range writes {
		data = append(data, make([]byte, max(int(w.at)+len(w.data)-len(data), 0))...)
	}
	unit, fate := int64(pageSize), random.IntN(fates)
	if fate == tornBySectors {
		unit = sectorSize
	}
	reached := map[int64]int{} // how many of the writes have reached each unit
	for n, w := range writes {
		for at := w.at; at < w.at+int64(len(w.data)); {
			number := at / unit
			end := min((number+1)*unit, w.at+int64(len(w.data)))
			if _, ok := reached[number]; !ok {
				reached[number] = []int{allLost: 0, allKept: len(writes), random.IntN(len(writes) + 1), random.IntN(len(writes) + 1)}[fate]
			}
			if n < reached[number] {
				copy(data[at:end], w.data[at-w.at:])
			}
			at = end
		}
	}
	switch size := random.IntN(2); {
	case size == 0:
		return data[:len(now)]
	case fate == allLost:
		return data[:len(i.durable)]
	}
	return data
}
