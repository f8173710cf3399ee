package recording

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"os"
	"sort"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// spool is a temporary file without a name, so even a killed run leaves nothing behind. Only this process can write it, so its contents
// are trusted.
type spool struct {
	*bufio.Writer
	file *os.File
}

func newSpool(folder string) (spool, error) {
	file, err := os.CreateTemp(folder, "millrace-recording-")
	if err != nil {
		return spool{}, err
	}
	return spool{bufio.NewWriterSize(file, readAhead), file}, os.Remove(file.Name())
}

// appendHead appends the part of a spooled message that precedes its body.
func appendHead(dst []byte, exchange, key string, header []byte) []byte {
	dst = amqp.AppendShortstr(amqp.AppendShortstr(dst, exchange), key)
	return append(binary.LittleEndian.AppendUint32(dst, uint32(len(header))), header...)
}

func parseMessage(data []byte) Message {
	keys := 1 + int(data[0])
	keys += 1 + int(data[keys])
	header, rest := binary.LittleEndian.Uint32(data[keys:]), data[keys+4:]
	return Message{Keys: data[:keys], Header: rest[:header], Body: rest[header:]}
}

// entry describes a spooled message.
type entry struct {
	offset   int64
	time     int64 // in ms since 1970, and after index.schedule in ns since the first message
	size     uint32
	route    uint16
	diverted bool // it goes to its route's stand-in exchange
}

const entrySize = 23

// index is a list of encoded entries. It sorts by time.
type index []byte

func (x index) at(i int) entry {
	b, le := x[i*entrySize:][:entrySize], binary.LittleEndian
	return entry{int64(le.Uint64(b)), int64(le.Uint64(b[8:])), le.Uint32(b[16:]), le.Uint16(b[20:]), b[22] != 0}
}

func (x index) set(i int, e entry) {
	b, le := x[i*entrySize:][:entrySize], binary.LittleEndian
	le.PutUint64(b, uint64(e.offset))
	le.PutUint64(b[8:], uint64(e.time))
	le.PutUint32(b[16:], e.size)
	le.PutUint16(b[20:], e.route)
	b[22] = 0
	if e.diverted {
		b[22] = 1
	}
}

func (x index) Len() int { return len(x) / entrySize }

func (x index) Less(i, j int) bool {
	a, b := x.at(i), x.at(j)
	return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.offset, b.offset)) < 0
}

func (x index) Swap(i, j int) {
	a, b := x.at(i), x.at(j)
	x.set(i, b)
	x.set(j, a)
}

// schedule merges the messages of all logs by time, and returns after how long the recording repeats: one mean gap after its last message.
// A log has only milliseconds, so the messages of each are spread over it. Otherwise slow playing would create bursts.
func (x index) schedule() (period time.Duration) {
	const ms = int64(time.Millisecond)
	sort.Sort(x)
	first, n := x.at(0).time, x.Len()
	for from, to := 0, 0; from < n; from = to {
		for to < n && x.at(to).time == x.at(from).time {
			to++
		}
		for i := from; i < to; i++ {
			e := x.at(i)
			e.time = (e.time-first)*ms + ms*int64(i-from)/int64(to-from)
			x.set(i, e)
		}
	}
	last := x.at(n - 1).time
	return time.Duration(max(last+last/int64(max(n-1, 1)), ms))
}

// longestPause returns the longest time between two scheduled entries, as a share of the whole.
func (x index) longestPause() float64 {
	var longest int64
	for i := 1; i < x.Len(); i++ {
		longest = max(longest, x.at(i).time-x.at(i-1).time)
	}
	return float64(longest) / float64(max(x.at(x.Len()-1).time, 1))
}
