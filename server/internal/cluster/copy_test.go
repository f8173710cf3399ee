package cluster

import (
	"bufio"
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/pacetest"
	"github.com/millrace-mq/millrace/wal"
)

func TestCopyIsSentAndStoredInSmallSteps(t *testing.T) {
	f := folder{path: t.TempDir(), disk: wal.Disk{Datasync: func(*os.File) error { return nil }}}
	file := copyFile{Name: indexDir + "/000001.sst", Size: 2 << 20}
	check := func(errs ...error) {
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	check(os.Mkdir(f.join(indexDir), 0o750), os.Mkdir(f.join(incomingIndex), 0o750), os.WriteFile(f.join(file.Name), make([]byte, file.Size), 0o600))
	var wire bytes.Buffer
	pacetest.WantSteps(t, f.path, file.Size, func() { check(file.send(&wire, f.path, copyJob(f.path), make([]byte, frameTarget))) })
	pacetest.WantSteps(t, f.path, file.Size, func() { check(f.storeFiles([]copyFile{file}, &conn{in: bufio.NewReader(&wire)}, nil)) })
}
