package transfer

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// fileReceiver takes files out of a queue. One connection holds a file's announcement, while another reads its pieces.
type fileReceiver struct {
	*fileBroker
	folder        *os.Root
	follow, force bool

	// Of the connection for announcements.
	consuming bool
	heldNames map[string]bool // of the files that could not be received
}

var (
	errNoPieces  = errors.New("another receiver has taken it, or its pieces were deleted")
	errCancelled = errors.New("the broker has cancelled the consumer")
)

func (r *fileReceiver) receiveAll(conn fileConn) error {
	if r.follow {
		if err := conn.ensure(r.queue); err != nil {
			return err
		}
		r.madeProgress()
	}
	r.consuming, r.heldNames = false, map[string]bool{}
	var held []error
	for m := new(forward.Message); len(held) < maxHeld; {
		if ok, err := r.nextAnnouncement(conn, m); err != nil {
			return err
		} else if !ok {
			break
		}
		err := r.receive(conn, m)
		if errors.As(err, new(fileError)) { // it stays unacked, and a new consumer gets the next message
			if held = append(held, err); r.follow {
				display.Warn(r.command, "%v", err)
			}
			r.consuming, err = false, conn.cancel()
		}
		if err != nil {
			return err
		}
	}
	if len(held) == 0 {
		return nil
	}
	return cmp.Or(conn.Close(), inOneLine(held...))
}

// nextAnnouncement returns false if the queue has no more messages for a receiver that does not follow it. The transfer extension exempts
// the message from the consumer timeout and the delivery limit, which basic.get cannot.
func (r *fileReceiver) nextAnnouncement(conn fileConn, m *forward.Message) (bool, error) {
	const attempts = 10 // a queue may keep its messages from us, for example while it is paused
	for range attempts {
		if !r.consuming {
			if err := conn.consume(r.queue, 1, amqp.Table{amqp.TransferArgument: true}); err != nil {
				return false, err
			}
		}
		if r.consuming = true; !r.follow {
			conn.SetReadTimeout(idleAfter)
		}
		if err := conn.next(m); !errors.Is(err, os.ErrDeadlineExceeded) {
			return true, err
		}
		r.consuming = false
		if got, err := conn.cancelAndTake(m); got || err != nil {
			return got, err
		}
		if ready, err := conn.count(r.queue); ready <= 0 {
			return false, err
		}
	}
	display.Warn(r.command, "%s has files, but does not deliver them; it may be paused", display.Name(r.queue))
	return false, nil
}

// cancelAndTake ends a consumer with a prefetch of 1, and reports whether a message was on its way.
func (c fileConn) cancelAndTake(m *forward.Message) (got bool, err error) {
	defer c.SetReadTimeout(0)
	err = c.Send(client.FirstChannel, &amqp.BasicCancel{ConsumerTag: fileConsumer})
	for in := (incoming{conn: c.Conn}); err == nil && in.cancelled == 0; {
		var complete bool
		if complete, err = in.next(m); complete {
			got, m = true, new(forward.Message) // the next frame would reset the message
		}
	}
	return got, err
}

// next waits for a message. It returns errCancelled if the broker says that none will come.
func (c fileConn) next(m *forward.Message) error {
	defer c.SetReadTimeout(0)
	m.Reset()
	for in := (incoming{conn: c.Conn}); ; {
		if ok, err := in.next(m); ok || err != nil {
			return err
		}
		if in.ended > 0 {
			return errCancelled
		}
	}
}

func (r *fileReceiver) receive(conn fileConn, m *forward.Message) error {
	a, ok := parseAnnouncement(m.Body)
	if !ok {
		return fileErrorf("a message in %s is not from 'millrace file send', and stays there", display.Name(r.queue))
	}
	if r.heldNames[a.Name] { // otherwise a retry would replace the newer version with the older
		return fileErrorf("another %s stays in the queue behind the first", display.Name(a.Name))
	}
	err := r.connected(func(pieces fileConn) error { return r.take(pieces, &a) })
	if unfit(err) {
		err = fileErrorf("%s stays in the queue: %w", display.Name(a.Name), err)
	}
	if errors.As(err, new(fileError)) {
		r.heldNames[a.Name] = true
	}
	if errors.Is(err, errNoPieces) {
		display.Warn(r.command, "skipped %s: %v", display.Name(a.Name), err)
		return conn.Send(client.FirstChannel, &amqp.BasicReject{DeliveryTag: m.Tag})
	} else if err != nil {
		return err
	}
	return cmp.Or(r.report(a, "received", "received %s (%s, SHA-256 %s)\n", display.Name(a.Name), units.RoundSize(a.Size), a.SHA256),
		conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: m.Tag}))
}

// unfit reports whether the file system refuses a file's name or size, or the broker refuses access to its pieces.
func unfit(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return errors.As(err, new(*fs.PathError)) && slices.Contains([]syscall.Errno{syscall.ENAMETOOLONG, syscall.EILSEQ, syscall.EINVAL, syscall.EFBIG}, errno) ||
		client.ClosedWith(err, amqp.AccessRefused)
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
	return fileErrorf("%s exists, so the new file stays in the queue; move it away, or use --force", display.Name(a.Name))
}

// download completes and checks the temporary file, and gives it its name.
func (r *fileReceiver) download(conn fileConn, a *announcement) error {
	part, err := r.folder.OpenFile(a.partName(), os.O_RDWR|os.O_CREATE, 0o600)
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
		return cmp.Or(r.folder.Remove(a.partName()), fileErrorf("%s has the wrong SHA-256, and stays in the queue", display.Name(a.Name)))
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
			return fileErrorf("piece %d of %s is missing", next, display.Name(a.Name))
		case index == next:
			_, err = part.WriteAt(m.Body, next*policy.FilePiece)
			progress.Add(int64(len(m.Body)))
			r.madeProgress()
			next++
		}
		err = cmp.Or(err, conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: m.Tag}))
	}
	return cmp.Or(err, conn.cancel())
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
		return fileErrorf("%s stays in the queue: %w", display.Name(a.Name), err)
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
