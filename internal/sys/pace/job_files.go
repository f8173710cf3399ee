package pace

import (
	"fmt"
	"io"
	"os"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Write passes p to write in pieces, and has the kernel write the file back after each step. Otherwise the file's sync would hand all of
// it to the disk at once. fd is the file's descriptor.
//
// The caller must still sync the file. It must treat an error as it treats one of that sync, because the kernel reports each only once.
func (j *Job) Write(fd uintptr, p []byte, write func(piece []byte) error) error {
	for len(p) > 0 {
		step := j.StepSize()
		n := min(int64(len(p)), max(step-j.dirty, 0))
		if n > 0 {
			if err := write(p[:n]); err != nil {
				return err
			}
		}
		if p, j.dirty = p[n:], j.dirty+n; j.dirty < step {
			break
		}
		j.Begin()
		// Unless the job yields, the disk writes one step while the job prepares the next.
		if err := platform.WriteBack(fd, j.yields()); err != nil {
			return fmt.Errorf("write back: %w", err)
		}
		j.End(j.dirty)
		j.dirty = 0
	}
	return nil
}

// Writer returns a writer that appends to a file with [Job.Write].
func (j *Job) Writer(file *os.File) io.Writer { return writer{j, file} }

type writer struct {
	job  *Job
	file *os.File
}

func (w writer) Write(p []byte) (written int, err error) {
	err = w.job.Write(w.file.Fd(), p, func(piece []byte) error {
		n, err := w.file.Write(piece)
		written += n
		return err
	})
	return written, err
}

// Reader returns a reader that reads a file in steps. It turns off the file's read-ahead, which would keep the disk busy during a rest.
// The reader is valid until the next call.
func (j *Job) Reader(file *os.File) io.Reader {
	platform.DisableReadAhead(file)
	return &reader{job: j, file: file}
}

type reader struct {
	job  *Job
	file *os.File
	rest []byte // of the last step
}

func (r *reader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		j := r.job
		step := j.StepSize()
		if int64(len(p)) >= step {
			return r.step(p[:step])
		}
		if int64(len(j.buf)) < step {
			j.buf = make([]byte, step)
		}
		n, err := r.step(j.buf[:step])
		if r.rest = j.buf[:n]; n == 0 {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *reader) step(p []byte) (int, error) {
	r.job.Begin()
	n, err := r.file.Read(p)
	r.job.End(int64(n))
	return n, err
}
