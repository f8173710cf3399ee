package cold

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/segment"
)

// Root is the folder of all fragments. It lies beside the lines, so deleting a line deletes no message that a later line still needs.
const Root = "cold/"

// GroupFolder returns the folder with the runs of a raft group.
func GroupFolder(group int) string { return fmt.Sprintf("%s%d/", Root, group) }

// Origin says who has begun a run.
type Origin struct {
	Group int
	Line  string
	Begun segment.LSN // the log's last record at that time
}

// NewFolder returns the folder for a new run. It has no stream's id, because an undo changes that.
func NewFolder(o Origin) string {
	return fmt.Sprintf("%s%s/%020d-%s/", GroupFolder(o.Group), o.Line, uint64(o.Begun), rand.Text()[:12])
}

// ParseFolder parses a result of NewFolder.
func ParseFolder(folder string) (_ Origin, ok bool) {
	parts := strings.Split(folder, "/")
	if len(parts) != 5 || parts[0]+"/" != Root || parts[4] != "" || strings.Contains(folder, ".") {
		return Origin{}, false
	}
	group, err := strconv.ParseUint(parts[1], 10, 16)
	number, _, _ := strings.Cut(parts[3], "-")
	begun, begunErr := strconv.ParseUint(number, 10, 63)
	return Origin{int(group), parts[2], segment.LSN(begun)}, err == nil && begunErr == nil
}

// Begun returns [Origin.Begun] of a valid folder.
func Begun(folder string) segment.LSN {
	origin, _ := ParseFolder(folder)
	return origin.Begun
}

// Object is what a fragment's name says.
type Object struct {
	Folder string
	// The fragment has all messages from the offset From to the point End. Their records follow After.
	From  uint64
	After segment.LSN
	End   Point
	// Size and Sum are the length and the checksum of the content. So a fragment that is rewritten gets another name.
	Size int64
	Sum  uint32
}

// Line returns the line whose broker has uploaded the fragment.
func (o Object) Line() string {
	origin, _ := ParseFolder(o.Folder)
	return origin.Line
}

// NamesAfter returns a text that sorts before the names of a folder's fragments if and only if they end after an offset.
func NamesAfter(folder string, offset uint64) string { return fmt.Sprintf("%s%020d.", folder, offset) }

// Name returns the object's name in the bucket. A run's names sort by offset.
func (o Object) Name() string {
	e := o.End
	return fmt.Sprintf("%s%020d-%d-%d-%d-%d-%d-%d-%d-%d", o.Folder, e.Offset, e.Record, uint64(e.Time), e.Messages, e.Bytes, o.From, o.After, o.Size, o.Sum)
}

// ParseName parses a result of [Object.Name].
func ParseName(name string) (_ Object, ok bool) {
	cut := strings.LastIndexByte(name, '/') + 1
	var n [9]uint64
	fields := strings.Split(name[cut:], "-")
	if _, ok := ParseFolder(name[:cut]); !ok || len(fields) != len(n) {
		return Object{}, false
	}
	for i, field := range fields {
		n[i], _ = strconv.ParseUint(field, 10, 64) // the comparison below finds an invalid one
	}
	o := Object{name[:cut], n[5], segment.LSN(n[6]), Point{n[0], segment.LSN(n[1]), int64(n[2]), int64(n[3]), int64(n[4])}, int64(n[7]), uint32(n[8])}
	return o, o.From < o.End.Offset && o.Name() == name
}
