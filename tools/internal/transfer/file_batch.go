package transfer

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// fileBatch is the files of one 'file send'. If there are several, a stream on the broker records each that is sent, until all are. Only this
// journal can tell a command that resumes from one that sends the same files again on purpose.
type fileBatch struct {
	*fileBroker
	paths   []string
	journal string             // its name, or "" if there is none
	earlier map[int]sentRecord // from interrupted runs, by index; nil until the journal has been read
	sentNow map[string]bool    // names that this run has sent; later versions must follow them again
}

// sentRecord is a message in a journal.
type sentRecord struct {
	announcement
	Index int `json:"index"` // among the command's files
	// Accepted is false in the record that is committed with the announcement, which a full queue may still refuse. A second record follows.
	Accepted bool `json:"accepted"`
}

// sendAll sends files in order. A file that cannot be sent does not stop the others.
func (b *fileBroker) sendAll(paths []string) error {
	batch := fileBatch{fileBroker: b, paths: paths, sentNow: map[string]bool{}}
	if len(paths) > 1 {
		batch.journal = journalName(b.queue, paths)
	}
	var failures []error
	for i := range paths {
		err := batch.send(i)
		if err != nil {
			failures = append(failures, err)
		}
		if err != nil && !errors.As(err, new(fileError)) {
			break
		}
	}
	if len(failures) > 0 || batch.journal == "" {
		return inOneLine(failures...)
	}
	return b.retry(func(conn fileConn) error { return conn.delete(batch.journal) })
}

// journalName depends on the machine and the paths. If either cannot be found out, a file is at worst sent twice.
func journalName(queue string, paths []string) string {
	host, _ := os.Hostname()
	id := []byte(host)
	for _, path := range paths {
		absolute, _ := filepath.Abs(path)
		id = append(append(id, 0), cmp.Or(absolute, path)...)
	}
	return fmt.Sprintf("%s.file-%.16x%s", queue, sha256.Sum256(id), journalSuffix)
}

// begin prepares the queue and reads the journal, on the first connection that gets so far.
func (b *fileBatch) begin(conn fileConn) error {
	if b.earlier != nil {
		return conn.ensure(b.queue)
	}
	waiting, err := conn.count(b.queue)
	if err == nil && waiting < 0 && b.journal != "" { // the files that it lists were deleted with the queue
		err = conn.delete(b.journal)
	}
	if err = cmp.Or(err, conn.ensure(b.queue)); err != nil {
		return err
	}
	if err := b.warnIfQueueForgets(conn); err != nil {
		return err
	}
	b.earlier, err = b.readJournal(conn)
	return err
}

func (b *fileBatch) readJournal(conn fileConn) (map[int]sentRecord, error) {
	records := map[int]sentRecord{}
	if b.journal == "" {
		return records, nil
	}
	const filesPerPiece = 500 // the argument sets the stream's size, and keeps policies from it
	arguments := amqp.Table{"x-queue-type": "stream", policy.ArgFilePieces: int64(1 + len(b.paths)/filesPerPiece)}
	if err := conn.do(&amqp.QueueDeclare{Queue: b.journal, Durable: true, Arguments: arguments}, amqp.QueueDeclareOkID); err != nil {
		return nil, err
	}
	left, err := conn.count(b.journal)
	if err == nil && left <= 0 {
		return records, nil
	}
	err = cmp.Or(err, conn.consume(b.journal, batchSize, amqp.Table{"x-stream-offset": "first"}))
	for m := new(forward.Message); left > 0 && err == nil; left-- {
		if err = conn.next(m); err != nil {
			return nil, err
		}
		if r := new(sentRecord); json.Unmarshal(m.Body, r) == nil && isPiecesName(r.Stream) {
			records[r.Index] = *r
		}
		err = conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: m.Tag})
	}
	if err = cmp.Or(err, conn.cancel()); err != nil {
		return nil, err
	}
	return records, nil
}

// sentEarlier reports whether an interrupted run has sent the file, and it has been received or still can be.
func (s *fileSender) sentEarlier(conn fileConn) (bool, error) {
	r := s.earlier[s.index]
	if r.SHA256 != s.SHA256 || s.sentNow[s.Name] || s.announcing {
		return false, nil
	}
	s.Stream = r.Stream
	if stored, err := conn.count(r.Stream); err != nil || stored < s.pieces() {
		return r.Accepted, err
	}
	answer, err := conn.Ask(&amqp.QueueDeclare{Queue: s.queue, Passive: true}, amqp.QueueDeclareOkID)
	if err != nil {
		return false, err
	}
	queue := answer.(*amqp.QueueDeclareOk)
	return queue.MessageCount+queue.ConsumerCount > 0, nil // otherwise it was purged, or has expired
}

// commitRecorded commits the transaction together with a record of the file. The record is not mandatory: 'file clean' may delete the journal.
func (s *fileSender) commitRecorded(conn fileConn, accepted bool) error {
	if s.journal != "" {
		body, _ := json.Marshal(sentRecord{s.announcement, s.index, accepted}) // it has only plain fields
		frames := amqp.AppendMethod(nil, client.FirstChannel, &amqp.BasicPublish{Keys: amqp.MakeKeys("", s.journal)})
		if err := conn.Write(conn.appendContent(frames, amqp.Properties{}, body)); err != nil {
			return err
		}
	}
	return s.commit(conn)
}
