package wal

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// diskImage reads parts of a file past the page cache. It sees what the disk holds, and evicts nothing that consumers need. It reads
// in the steps of a background job. Each part lies at its own offset in data, so the usual parsers apply. The rest of data
// reads as zeros and takes no memory.
type diskImage struct {
	file   *os.File
	job    *pace.Job
	data   []byte
	loaded int64 // where the last read has ended
	read   int64 // bytes so far
}

func openImage(path string, size int64) (*diskImage, error) {
	file, err := platform.OpenDirect(path, os.O_RDONLY)
	if errors.Is(err, unix.EINVAL) { // the file system has no direct I/O
		file, err = os.Open(path)
	}
	if err != nil {
		return nil, err
	}
	data, err := unix.Mmap(-1, 0, int(roundUp(size, blockSize)), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &diskImage{file: file, job: pace.On(path).NewJob(), data: data}, nil
}

// load reads at least the given range, as far as the file has it. Ranges must come in ascending order.
func (m *diskImage) load(at int64, length int) error {
	const leastRead = 256 << 10
	from, to := max(m.loaded, roundDown(at, blockSize)), roundUp(at+int64(length), blockSize)
	if to <= from || from >= int64(len(m.data)) {
		return nil
	}
	m.loaded = min(max(to, from+leastRead), int64(len(m.data)))
	for from < m.loaded {
		m.job.Begin()
		n, err := unix.Pread(int(m.file.Fd()), m.data[from:min(from+m.job.StepSize(), m.loaded)], from)
		m.job.End(int64(max(n, 0)))
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case isAny(err, unix.EIO, unix.EBADMSG, platform.ErrCorrupt, unix.ENODATA):
			return unreadable(m.file.Name(), from)
		case err != nil:
			return fmt.Errorf("read %s at %d: %w", m.file.Name(), from, err)
		}
		if from, m.read = from+int64(n), m.read+int64(n); n == 0 || n%blockSize != 0 { // the file ends here
			break
		}
	}
	return nil
}

func (m *diskImage) close() {
	_ = unix.Munmap(m.data) // fails only for a range that is not mapped
	m.file.Close()
}
