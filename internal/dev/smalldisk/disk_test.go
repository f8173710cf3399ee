package smalldisk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDiskIsFilledAndEmptied(t *testing.T) {
	EachOf(t, []Kind{Ext4, XFS, Btrfs, Compressed, Blocks}, func(t *testing.T, disk *Disk) {
		name, text := filepath.Join(disk.Folder, "file"), make([]byte, 1<<20)
		for i := range text {
			text[i] = byte(i * i >> 7)
		}
		disk.Fill(8 << 20)
		if free := disk.Free(); free < 7<<20 || free > 9<<20 {
			t.Errorf("%d bytes are free, want 8 MiB", free)
		}
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Errorf("with 8 MiB: %v", err)
		}
		disk.Fill(0)
		file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if _, err := file.Write(text); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("on a full disk: %v, want %v", err, unix.ENOSPC)
		}
		disk.Empty()
		if _, err := file.Write(text); err != nil {
			t.Errorf("with room again: %v", err)
		}
	})
}

func TestAPowerCutLosesWhatWasNotSynced(t *testing.T) {
	Each(t, func(t *testing.T, disk *Disk) {
		synced, unsynced := filepath.Join(disk.Folder, "synced"), filepath.Join(disk.Folder, "unsynced")
		if err := os.WriteFile(synced, []byte("text"), 0o600); err != nil {
			t.Fatal(err)
		}
		disk.check(disk.volume.sync())
		if err := os.WriteFile(unsynced, []byte("text"), 0o600); err != nil {
			t.Fatal(err)
		}
		disk.CutPower()
		for name, want := range map[string]string{synced: "text", unsynced: ""} {
			if got, _ := os.ReadFile(name); string(got) != want {
				t.Errorf("%s has %q, want %q", filepath.Base(name), got, want)
			}
		}
	})
}
