package command

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheServiceIsFoundThroughItsConfiguration(t *testing.T) {
	etc, standard, other := t.TempDir(), t.TempDir(), t.TempDir()
	config := filepath.Join(etc, "millrace.conf")
	want := func(folder string) {
		t.Helper()
		if got, installed := dataOfService(config, standard); got != folder || !installed {
			t.Errorf("folder %q, installed %v; want %q", got, installed, folder)
		}
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, installed := dataOfService(config, filepath.Join(standard, "missing")); installed {
		t.Error("found a service that is not installed")
	}
	want(standard)
	write(config, "#data = /old\ndata = "+other+"  # the large disk\r\n")
	want(other)
	write(filepath.Join(etc, "conf.d", "disk.conf"), "data='"+etc+"'")
	want(etc)
}
