package slowdisk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

const (
	// dirVariable tells the child process where to mount.
	dirVariable = "MILLRACE_SLOW_DISK"
	// size is that of the device. Only blocks that have been written take memory.
	size = 16 << 30
)

// ServeIfChild serves a disk and exits, if [Mount] has started this process. Otherwise it returns at once.
func ServeIfChild() {
	dir := os.Getenv(dirVariable)
	if dir == "" {
		return
	}
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE) // only the end of the input may stop a mounted disk
	if err := serve(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serve mounts the disk, prints the name of its device, and unmounts it when the standard input ends.
func serve(dir string) error {
	contents, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return fmt.Errorf("reserve memory: %w", err)
	}
	served, forever := filepath.Join(dir, "fuse"), 1000*time.Hour
	if err := errors.Join(os.Mkdir(served, 0o700), os.Mkdir(folderIn(dir), 0o700)); err != nil {
		return err
	}
	defer os.Remove(served)
	defer os.Remove(folderIn(dir))
	root := &fs.Inode{}
	server, err := fs.Mount(served, root, &fs.Options{
		AttrTimeout: &forever, EntryTimeout: &forever,
		OnAdd: func(ctx context.Context) {
			root.AddChild("image", root.NewPersistentInode(ctx, &image{contents: contents}, fs.StableAttr{}), false)
		},
		MountOptions: fuse.MountOptions{
			DirectMountStrict: true, DisableXAttrs: true, MaxWrite: maxOperation,
			MaxBackground: 1024, ExtraCapabilities: fuse.CAP_ASYNC_DIO, // many operations may wait at once
		},
	})
	if err != nil {
		return fmt.Errorf("mount FUSE: %w", err)
	}
	err = useImage(filepath.Join(served, "image"), folderIn(dir))
	// The loop device closes the file after its last user has gone, which may be a broker that is still exiting.
	if _, unmountErr := run("umount", "-l", served); unmountErr != nil {
		return errors.Join(err, unmountErr)
	}
	server.Wait()
	return err
}

// useImage keeps a file system on the image mounted until the standard input ends.
func useImage(image, folder string) (err error) {
	device, err := run("losetup", "--find", "--show", "--direct-io=on", image)
	if err != nil {
		return err
	}
	defer func() {
		_, detachErr := run("losetup", "--detach", device)
		err = errors.Join(err, detachErr)
	}()
	// A cloud volume has no volatile cache, so it gets no flushes. The settings would outlive the file, and reach the device's next user.
	for name, value := range map[string]string{"write_cache": "write through", "max_sectors_kb": fmt.Sprint(maxOperation >> 10), "read_ahead_kb": "128"} {
		path := filepath.Join("/sys/block", filepath.Base(device), "queue", name)
		old, err := os.ReadFile(path)
		if err := errors.Join(err, os.WriteFile(path, []byte(value), 0)); err != nil {
			return err
		}
		defer func() { _ = os.WriteFile(path, old, 0) }()
	}
	// The memory is zero, so the journal needs no initialization. The inode tables would be written in the background.
	if _, err := run("mkfs.ext4", "-q", "-m0", "-b4096", "-N32768", "-Enodiscard,lazy_itable_init=0,lazy_journal_init=1", device); err != nil {
		return err
	}
	if _, err := run("mount", device, folder); err != nil {
		return err
	}
	fmt.Println(filepath.Base(device))
	_, _ = io.Copy(io.Discard, os.Stdin)
	_, err = run("umount", "-l", folder)
	return err
}

func run(command ...string) (string, error) {
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// image is the file below the loop device, which never accesses it beyond its end.
type image struct {
	fs.Inode
	contents []byte

	mu       sync.Mutex
	schedule schedule
}

func (i *image) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Size, out.Mode = size, 0o600
	return 0
}

func (i *image) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

func (i *image) Read(_ context.Context, _ fs.FileHandle, into []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	sleepUntil(i.admit(len(into)))
	return fuse.ReadResultData(i.contents[offset:min(offset+int64(len(into)), size)]), 0
}

func (i *image) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	defer sleepUntil(i.admit(len(data))) // the copy is part of the latency
	return uint32(copy(i.contents[offset:], data)), 0
}

func (i *image) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }

func (i *image) admit(bytes int) time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.schedule.admit(time.Now(), bytes)
}

func sleepUntil(t time.Time) {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		platform.SleepPrecisely(left)
	}
}
