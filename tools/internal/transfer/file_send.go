package transfer

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// fileSender sends one file.
type fileSender struct {
	*fileBatch
	announcement
	index      int  // in the batch
	skipped    bool // an interrupted run has sent it
	file       *os.File
	info       fs.FileInfo
	frames     []byte // scratch
	number     int    // of the earlier sends of this file that still wait
	announcing bool   // the last commit was sent
}

func (b *fileBatch) send(index int) (err error) {
	s, path := fileSender{fileBatch: b, index: index}, b.paths[index]
	if s.info, err = os.Stat(path); err != nil || !s.info.Mode().IsRegular() {
		return fileError{cmp.Or(err, fmt.Errorf("%s is not a regular file", display.Name(path)))}
	}
	if s.file, err = os.Open(path); err != nil {
		return fileError{err}
	}
	defer s.file.Close()
	s.Name, s.Size = filepath.Base(path), s.info.Size()
	if s.SHA256, err = s.checksum(s.file, &s.announcement); err != nil {
		return cmp.Or(b.command.Context().Err(), error(fileError{err}))
	}
	if err = b.retry(s.attempt); errors.Is(err, errRefused) { // its pieces were committed all the same
		err = errors.Join(err, b.connected(func(conn fileConn) error { return conn.delete(s.Stream) }))
	}
	switch {
	case client.ClosedWith(err, amqp.PreconditionFailed): // such as a limit on its size
		return fileErrorf("%s is not sent: %w", display.Name(s.Name), err)
	case err != nil:
		return err
	case s.skipped:
		return b.report(s.announcement, "sent", "sent %s earlier (%s, SHA-256 %s)\n", display.Name(s.Name), units.RoundSize(s.Size), s.SHA256)
	}
	b.sentNow[s.Name] = true
	return b.report(s.announcement, "sent", "sent %s (%s, SHA-256 %s)\n", display.Name(s.Name), units.RoundSize(s.Size), s.SHA256)
}

// checksum returns the SHA-256 of a whole file, and shows its progress.
func (b *fileBroker) checksum(file *os.File, a *announcement) (string, error) {
	progress := terminal.NewProgress(b.command.ErrOrStderr(), "checking "+display.Name(a.Name), a.Size, terminal.Bytes)
	defer progress.Close()
	sum, buffer := sha256.New(), make([]byte, policy.FilePiece)
	for at := int64(0); b.command.Context().Err() == nil; at += policy.FilePiece {
		n, err := file.ReadAt(buffer, at)
		sum.Write(buffer[:n])
		progress.Add(int64(n))
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(sum.Sum(nil)), b.command.Context().Err()
}

// attempt sends the pieces that the broker lacks.
func (s *fileSender) attempt(conn fileConn) error {
	stored, err := s.prepare(conn)
	if err != nil || stored >= s.pieces() {
		return err
	}
	progress := terminal.NewProgress(s.command.ErrOrStderr(), "sending "+display.Name(s.Name), max(s.Size-stored*policy.FilePiece, 0), terminal.Bytes)
	defer progress.Close()
	stalled := time.AfterFunc(fileStall, func() {
		display.Warn(s.command, "the broker takes no more; 'millrace attention' names a limit that is reached")
	})
	defer stalled.Stop()
	buffer := make([]byte, min(s.Size, policy.FilePiece))
	for i := stored; i < s.pieces(); i++ {
		piece := buffer[:min(policy.FilePiece, s.Size-i*policy.FilePiece)]
		if _, err := s.file.ReadAt(piece, i*policy.FilePiece); err != nil {
			return cmp.Or(s.checkUnchanged(), fileErrorf("read %s: %w", display.Name(s.Name), err))
		}
		s.frames = conn.appendMessage(s.frames[:0], s.Stream, amqp.Properties{Headers: amqp.Table{pieceHeader: i}}, piece)
		err := conn.Write(s.frames)
		if next := i + 1; err == nil && next%piecesAtOnce == 0 && next < s.pieces() {
			err = s.commit(conn)
		}
		if err != nil {
			return err
		}
		progress.Add(int64(len(piece)))
		stalled.Reset(fileStall)
	}
	if err := conn.announce(s.queue, &s.announcement); err != nil {
		return err
	}
	s.announcing = true
	// The announcement goes with the last pieces, so no interrupted sender leaves a complete stream.
	if err := s.commitRecorded(conn, false); err != nil || s.journal == "" {
		return err
	}
	_ = s.commitRecorded(conn, true) // the file is sent; without this record, a later run may send it again
	return nil
}

// prepare returns the number of pieces that are stored. Transactions ensure that there is no gap among them.
func (s *fileSender) prepare(conn fileConn) (stored int64, err error) {
	if err := s.begin(conn); err != nil {
		return 0, err
	}
	if s.skipped, err = s.sentEarlier(conn); s.skipped || err != nil {
		return s.pieces(), err
	}
	stored, err = s.chooseStream(conn)
	if err != nil || stored >= s.pieces() {
		return stored, err
	}
	if err := conn.checkRoom(s.queue, &s.announcement); err != nil {
		return 0, err
	}
	arguments := amqp.Table{"x-queue-type": "stream", policy.ArgFilePieces: s.pieces(), policy.ArgFile: s.encode()}
	if err := conn.do(&amqp.QueueDeclare{Queue: s.Stream, Durable: true, Arguments: arguments}, amqp.QueueDeclareOkID); err != nil {
		return 0, err
	}
	stored, err = conn.count(s.Stream) // the declaration has waited for earlier commits
	return max(stored, 0), cmp.Or(err, conn.do(&amqp.TxSelect{}, amqp.TxSelectOkID))
}

// chooseStream locks the first incomplete stream for the file's name and content, so pieces are only resumed with the same bytes. A complete
// one belongs to an earlier send, unless the answer to this sender's last commit was lost.
func (s *fileSender) chooseStream(conn fileConn) (stored int64, err error) {
	for ; ; s.number++ {
		id := sha256.Sum256(fmt.Append(nil, s.number, s.SHA256, s.Name))
		s.Stream = fmt.Sprintf("%s.file-%x", s.queue, id[:16])
		if err := s.lock(conn, &s.announcement); err != nil {
			return 0, err
		}
		if stored, err = conn.count(s.Stream); err != nil || stored < s.pieces() || s.announcing {
			return stored, err
		}
		if err := conn.delete(s.Stream + lockSuffix); err != nil {
			return 0, err
		}
	}
}

func (s *fileSender) commit(conn fileConn) error {
	if err := s.checkUnchanged(); err != nil {
		return err
	}
	err := conn.commit()
	if err == nil {
		s.madeProgress()
	}
	return err
}

// checkUnchanged keeps the pieces of a changed file from being committed.
func (s *fileSender) checkUnchanged() error {
	now, err := s.file.Stat()
	if err == nil && (now.Size() != s.Size || !now.ModTime().Equal(s.info.ModTime())) {
		return fileErrorf("%s changed while it was being sent; send it again, and run 'millrace file clean'", display.Name(s.Name))
	}
	return err
}
