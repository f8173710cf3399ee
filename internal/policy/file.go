package policy

import (
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// ArgFilePieces marks a stream that holds a file, and gives the number of its pieces. Policies do not apply to it, because a file is
	// lost with any piece.
	ArgFilePieces = "x-file-pieces"
	// ArgFile is the argument of that stream which has the body of the file's announcement, so that a lost one can be sent again.
	ArgFile = "x-file"
	// FileType is the type property of an announcement.
	FileType = "millrace.file"
	// FilePiece is the size of each piece but the last.
	FilePiece = 1 << 20
	// MaxFilePieces limits a file to a pebibyte.
	MaxFilePieces = 1 << 30
)

// fileRoom is the size limit of a file's stream. It leaves room for the headers.
func (s *Settings) fileRoom() int64 { return s.FilePieces * (FilePiece + 4096) }

// CheckFile refuses the stream of a file that exceeds an operator's limit. This is the only way in which that limit applies to it.
func (s *Set) CheckFile(name string, args amqp.Table) error {
	var arguments Settings
	if arguments.FilePieces, _ = amqp.Int(args[ArgFilePieces]); arguments.FilePieces == 0 {
		return nil
	}
	limits, applied := (&Set{operator: s.operator}).EffectiveQueue(name, Defaults(Stream))
	if most := limits.MaxLengthBytes; most >= 0 && most < arguments.fileRoom() {
		return refusal.Errorf(refusal.Precondition, "the file exceeds the %d bytes that operator policy '%s' allows", most, applied.OperatorPolicy)
	}
	return nil
}
