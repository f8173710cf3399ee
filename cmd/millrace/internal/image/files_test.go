package image_test

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/millrace-mq/millrace/cmd/millrace/internal/image"
)

func TestDataGoesToTheMountedVolume(t *testing.T) {
	const standard = "/var/lib/millrace"
	for _, test := range []struct{ chosen, mounted, file, want string }{
		{standard, "/var/lib/rabbitmq", "none", "/var/lib/rabbitmq/millrace"},
		{standard, "/var/lib/rabbitmq/mnesia", "none", "/var/lib/rabbitmq/mnesia/millrace"},
		{standard, "/var/lib/rabbitmq/.erlang.cookie", "none", standard},
		{standard, "/var/lib/rabbitmq", "var/lib/millrace/log/1", standard},
		{"/data", "/var/lib/rabbitmq", "none", "/data"},
	} {
		root := t.TempDir()
		files := fstest.MapFS{test.file: {}, "proc/self/mounts": {Data: []byte("/dev/vda " + test.mounted + " ext4 rw 0 0\n")}}
		if err := os.CopyFS(root, files); err != nil {
			t.Fatal(err)
		}
		t.Setenv("MILLRACE_DATA", test.chosen)
		image.Files(root).SelectDataFolder()
		if got := os.Getenv("MILLRACE_DATA"); got != test.want {
			t.Errorf("%+v: data goes to %s", test, got)
		}
	}
}
