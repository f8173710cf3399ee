package e2e_test

import (
	"path/filepath"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestSmokeBackupAndRestore(t *testing.T) {
	t.Parallel()
	const count, size = 200, 500 // several log files
	b := newBackedUp(t)
	b.start(t.TempDir())
	c := b.Connect(t)
	fillNumbered(c, "", c.Declare("orders", classicQueue), count, size)
	backup := filepath.Join(t.TempDir(), "backup")
	b.Operate(t, "backup", backup)
	b.awaitUploads()
	b.Kill()

	for name, restore := range map[string][]string{
		"one-off":    {"restore", backup},
		"continuous": {"restore", b.bucket, "--key-file", b.keys},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			if got := brokertest.Run(t, append(restore, "--data", dir)...); got.Code != 0 {
				t.Fatalf("restore: %+v", got)
			}
			wantEachOnce(brokertest.Start(t, dir).Connect(t), "orders", count, size)
		})
	}
}
