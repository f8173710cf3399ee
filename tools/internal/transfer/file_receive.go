package transfer

import (
	"cmp"
	"errors"
	"io/fs"
	"os"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// fileReceiver takes files out of a queue. One connection holds a file's announcement, while another reads its pieces.
type fileReceiver struct {
	*fileBroker
	folder        *os.Root
	follow, force bool
}

var (
	errNoPieces  = errors.New("another receiver has taken it, or its pieces were deleted")
	errCancelled = errors.New("the broker has cancelled the consumer")
)

func (r *fileReceiver) receiveAll(conn fileConn) (err error) {
	if r.follow {
		if err := cmp.Or(conn.ensure(r.queue), conn.consume(r.queue, 1, nil)); err != nil {
			return err
		}
		r.madeProgress()
	}
	for m := new(forward.Message); err == nil; {
		if !r.follow {
			err = conn.Send(client.FirstChannel, &amqp.BasicGet{Queue: []byte(r.queue)})
		}
		if err = cmp.Or(err, conn.next(m)); err == nil {
			if err = r.receive(conn, m); isPermanent(err) { // unlike a lost connection, a nack does not count towards a delivery limit
				_, _ = conn.Send(client.FirstChannel, &amqp.BasicNack{DeliveryTag: m.Tag, Requeue: true}), conn.Close()
			}
		} else if errors.Is(err, errCancelled) && !r.follow { // the queue is empty
			return nil
		}
	}
	return err
}

// next waits for a message. It returns errCancelled if the broker says that none will come.
func (c fileConn) next(m *forward.Message) error {
	defer c.SetReadTimeout(0)
	m.Reset()
	for in := (incoming{conn: c.Conn}); ; {
		if ok, err := in.next(m); ok || err != nil {
			return err
		}
		if in.ended > 0 || in.empty {
			return errCancelled
		}
	}
}

func (r *fileReceiver) receive(conn fileConn, m *forward.Message) error {
	a, ok := parseAnnouncement(m.Body)
	if !ok {
		return permanentf("the next message in %s is not from 'millrace file send', and stays there", display.Name(r.queue))
	}
	err := r.connected(func(pieces fileConn) error { return r.take(pieces, &a) })
	if errors.Is(err, errNoPieces) {
		display.Warn(r.command, "skipped %s: %v", display.Name(a.Name), err)
		return conn.Send(client.FirstChannel, &amqp.BasicReject{DeliveryTag: m.Tag})
	} else if err != nil {
		return err
	}
	return cmp.Or(r.report(a, "received", "received %s (%s, SHA-256 %s)\n", display.Name(a.Name), units.RoundSize(a.Size), a.SHA256),
		conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: m.Tag}))
}

// take stores a file and deletes its pieces. That precedes the ack, so that a crash cannot leave pieces without a message.
func (r *fileReceiver) take(conn fileConn, a *announcement) error {
	if err := r.lock(conn, a); err != nil {
		return err
	}
	stored, err := conn.count(a.Stream)
	switch complete := stored >= a.pieces(); {
	case err != nil, r.has(a):
	case !complete:
		_ = r.folder.Remove(a.partName()) // there usually is none
		err = errNoPieces
	default:
		if err = r.checkFree(a); err == nil {
			err = r.download(conn, a)
		}
	}
	if err != nil {
		return err
	}
	_ = r.folder.Remove(a.partName()) // a rename leaves none
	if err := cmp.Or(r.sync(a.Name), r.sync(".")); err != nil || stored < a.pieces() {
		return err // an incomplete stream belongs to a later send
	}
	return conn.delete(a.Stream) // the two syncs justify this
}

// has reports whether the folder has the very file already.
func (r *fileReceiver) has(a *announcement) bool {
	if info, err := r.folder.Lstat(a.Name); err != nil || !info.Mode().IsRegular() || info.Size() != a.Size {
		return false
	}
	file, err := r.folder.Open(a.Name)
	if err != nil {
		return false
	}
	defer file.Close()
	sum, err := r.checksum(file, a)
	return err == nil && sum == a.SHA256
}

func (r *fileReceiver) checkFree(a *announcement) error {
	if _, err := r.folder.Lstat(a.Name); r.force || errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return permanentf("%s exists, so the new file stays in the queue; move it away, or use --force", display.Name(a.Name))
}

// download completes and checks the temporary file, and gives it its name.
func (r *fileReceiver) download(conn fileConn, a *announcement) error {
	part, err := r.folder.OpenFile(a.partName(), os.O_RDWR|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	defer part.Close()
	info, err := part.Stat()
	if err != nil {
		return err
	}
	if err := r.readPieces(conn, a, part, info.Size()/policy.FilePiece); err != nil {
		return err
	}
	sum, err := r.checksum(part, a)
	switch {
	case err != nil:
		return err
	case sum != a.SHA256 && info.Size() > 0: // it is not synced, so a power cut can do that
		return cmp.Or(r.folder.Remove(a.partName()), errors.New("the part that was received earlier is damaged"))
	case sum != a.SHA256:
		return cmp.Or(r.folder.Remove(a.partName()), permanentf("%s has the wrong SHA-256, and stays in the queue", display.Name(a.Name)))
	}
	if err := part.Sync(); err != nil {
		return err
	}
	return r.install(a)
}

func (r *fileReceiver) readPieces(conn fileConn, a *announcement, part *os.File, next int64) error {
	progress := terminal.NewProgress(r.command.ErrOrStderr(), "receiving "+display.Name(a.Name), a.Size-next*policy.FilePiece, terminal.Bytes)
	defer progress.Close()
	err := conn.consume(a.Stream, piecesAtOnce, amqp.Table{"x-stream-offset": next})
	for m := new(forward.Message); err == nil && next < a.pieces(); {
		if err := conn.next(m); err != nil {
			return err
		}
		value, _ := m.Lookup(pieceHeader)
		switch index, ok := value.Int(); { // a lower one is skipped: after a restore, offsets are ahead of indexes
		case !ok || index > next:
			return permanentf("piece %d of %s is missing", next, display.Name(a.Name))
		case index == next:
			_, err = part.WriteAt(m.Body, next*policy.FilePiece)
			progress.Add(int64(len(m.Body)))
			r.madeProgress()
			next++
		}
		err = cmp.Or(err, conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: m.Tag}))
	}
	return cmp.Or(err, conn.do(&amqp.BasicCancel{ConsumerTag: fileConsumer}, amqp.BasicCancelOkID))
}

// install prefers a link, which cannot replace a file that has just appeared. Some file systems have none.
func (r *fileReceiver) install(a *announcement) error {
	if r.folder.Link(a.partName(), a.Name) == nil {
		return nil
	}
	if err := r.checkFree(a); err != nil {
		return err
	}
	if err := r.folder.Rename(a.partName(), a.Name); err != nil {
		return permanentError{err}
	}
	return nil
}

func (r *fileReceiver) sync(name string) error {
	file, err := r.folder.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	return file.Sync()
}
