package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/millrace-mq/millrace/tools/archive"
)

// Messages are read twice: to check them, and to send them. A source that can be read only once is copied to a temporary file.

// newSpool creates a file without a name, which disappears however the process ends.
func newSpool() (*os.File, error) {
	file, err := os.CreateTemp("", "millrace-")
	if err != nil {
		return nil, fmt.Errorf("%w; set TMPDIR to a folder with room for the messages", err)
	}
	return file, os.Remove(file.Name())
}

func fromStart(file *os.File) io.Reader { return io.NewSectionReader(file, 0, math.MaxInt64) }

// cancelableReader reads from a terminal or a pipe until its context ends. A blocked read cannot be stopped and is abandoned, so it uses a
// buffer of its own.
type cancelableReader struct {
	ctx    context.Context
	from   io.Reader
	buffer []byte
	rest   []byte // of buffer
}

type readResult struct {
	n   int
	err error
}

func (r *cancelableReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		if r.buffer == nil {
			r.buffer = make([]byte, 256<<10)
		}
		got := make(chan readResult, 1)
		go func() {
			n, err := r.from.Read(r.buffer)
			got <- readResult{n, err}
		}()
		select {
		case <-r.ctx.Done():
			return 0, context.Cause(r.ctx)
		case now := <-got:
			if r.rest = r.buffer[:now.n]; now.n == 0 {
				return 0, now.err
			}
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// spooledSource reads its source once, and repeats the messages from a copy.
type spooledSource struct {
	source
	spool *os.File
}

func (s *spooledSource) each(ctx context.Context, fn func(*archive.Message) error) error {
	if s.spool == nil {
		return s.record(ctx, fn)
	}
	r, err := archive.NewReader(fromStart(s.spool))
	for err == nil && ctx.Err() == nil {
		var m *archive.Message
		if m, err = r.Next(); err == io.EOF {
			return nil
		} else if err == nil {
			err = fn(m)
		}
	}
	return errors.Join(err, ctx.Err())
}

func (s *spooledSource) record(ctx context.Context, fn func(*archive.Message) error) (err error) {
	if s.spool, err = newSpool(); err != nil {
		return err
	}
	w, err := archive.NewWriter(s.spool, archive.Head{Writer: product})
	if err != nil {
		return err
	}
	err = s.source.each(ctx, func(m *archive.Message) error { return errors.Join(w.Write(m), fn(m)) })
	return errors.Join(err, w.Close())
}

func (s *spooledSource) finish() error {
	_ = s.spool.Close() // its contents are no longer needed
	return s.source.finish()
}
