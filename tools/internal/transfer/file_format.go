package transfer

import (
	"encoding/json"
	"regexp"
	"strings"
	"unicode"

	"github.com/millrace-mq/millrace/internal/policy"
)

// A file travels as pieces in a stream of its own, followed by an announcement in the queue. A stream lets a receiver continue at any
// piece, and leaves all of them for the next receiver. A command must hold the stream's lock, an exclusive queue, while it uses the stream.
const (
	pieceHeader   = "piece" // has the piece's index
	piecesAtOnce  = 8       // in a transaction, or on their way to a receiver
	lockSuffix    = ".lock"
	journalSuffix = ".sent" // see fileBatch
	maxFileQueue  = 200     // bytes of a queue's name, which is the start of the other names
)

// piecesName matches the name of a file's stream, which consists of the queue and the file's id.
var piecesName = regexp.MustCompile(`^(.*)\.file-([0-9a-f]{32})$`)

func isPiecesName(name string) bool {
	return len(name+lockSuffix) <= 255 && piecesName.MatchString(name)
}

// announcement is the message that stands for a file in its queue.
type announcement struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
	Stream string `json:"stream"`
}

// parseAnnouncement does not trust the sender: the result names a file's stream, and a file directly in the target folder.
func parseAnnouncement(body []byte) (a announcement, ok bool) {
	if json.Unmarshal(body, &a) != nil || a.Size < 0 || !isPiecesName(a.Stream) {
		return a, false
	}
	a.Name = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '_'
		}
		return r
	}, a.Name[strings.LastIndexByte(a.Name, '/')+1:])
	if strings.Trim(a.Name, ".") == "" || len(a.Name) > 255 || a.Name == a.partName() {
		a.Name = "file-" + a.id()
	}
	return a, true
}

func (a *announcement) encode() string {
	text, _ := json.Marshal(a) // it has only strings and numbers
	return string(text)
}

func (a *announcement) id() string { return piecesName.FindStringSubmatch(a.Stream)[2] }

// partName is the file's name until it is complete.
func (a *announcement) partName() string { return ".millrace-" + a.id() + ".part" }

// pieces returns the number of pieces. An empty file has one.
func (a *announcement) pieces() int64 { return (a.Size-1)/policy.FilePiece + 1 }
