package filelock

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCloseReleasesALockThatAChildHasInherited(t *testing.T) {
	dir := t.TempDir()
	lock := func() (*Lock, error) {
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		return Exclusive(f)
	}
	first, err := lock()
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := unix.Dup(int(first.File.Fd())) // as fork does
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(inherited)
	if _, err := lock(); !errors.Is(err, ErrHeld) {
		t.Fatalf("second lock: %v, want ErrHeld", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second, err := lock()
	if err != nil {
		t.Fatalf("lock after Close: %v", err)
	}
	second.Close()
}
