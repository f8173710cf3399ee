package scratch

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"golang.org/x/sys/unix"
)

// Kind is what a folder is for; it stands in its name.
type Kind string

// The kinds.
const (
	Bench Kind = "bench"
	Limit Kind = "limit"
)

// Folder is one that is deleted when it is not needed any more.
type Folder struct {
	Path string
	// Lease is for a process that works in the folder and may outlive this one by a moment: as long as it has the file
	// open, the folder stays.
	Lease *os.File

	owner *os.File // locked as long as this process lives
}

const (
	ownerName = "owner"
	leaseName = "lease"
	// claim is what the owner's file says. Nobody has such a file by chance.
	claim = "A benchmark of millrace works in this folder. If its process is gone, the next one deletes it.\n"
)

// names are those of os.MkdirTemp.
var names = regexp.MustCompile(`^millrace-(bench|limit)-[0-9]+$`)

// Make makes a folder below parent; "" is the system's place for temporary files.
func Make(parent string, kind Kind) (f *Folder, err error) {
	f = &Folder{}
	if f.Path, err = os.MkdirTemp(parent, "millrace-"+string(kind)+"-"); err != nil {
		return nil, err
	}
	if f.Lease, err = lockedFile(f.Path, leaseName); err == nil {
		f.owner, err = lockedFile(f.Path, ownerName)
	}
	if err != nil {
		return nil, errors.Join(err, f.Remove())
	}
	return f, nil
}

// lockedFile makes a file that is locked before it has its name: Clear never sees it free.
func lockedFile(dir, name string) (*os.File, error) {
	file, err := os.CreateTemp(dir, name)
	if err != nil {
		return nil, err
	}
	_ = unix.Flock(int(file.Fd()), unix.LOCK_EX) // where there are no locks, Clear gets none and deletes nothing
	if _, err = file.WriteString(claim); err == nil {
		err = os.Rename(file.Name(), filepath.Join(dir, name))
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// Remove deletes the folder with all that is in it.
func (f *Folder) Remove() error {
	err := os.RemoveAll(f.Path)
	for _, file := range []*os.File{f.Lease, f.owner} {
		if file != nil {
			file.Close()
		}
	}
	return err
}

// Clear deletes the folders below parent whose processes are gone. What cannot be deleted stays: it is no concern of who
// measures now.
func Clear(parent string) {
	parent = cmp.Or(parent, os.TempDir())
	entries, _ := os.ReadDir(parent) // Make reports an unusable parent
	for _, entry := range entries {
		if path := filepath.Join(parent, entry.Name()); names.MatchString(entry.Name()) && ours(path) {
			discard(path)
		}
	}
}

// ours says whether this user made the folder.
func ours(path string) bool {
	var stat unix.Stat_t
	if err := unix.Lstat(path, &stat); err != nil || stat.Mode&unix.S_IFMT != unix.S_IFDIR || int(stat.Uid) != os.Geteuid() {
		return false
	}
	owner := filepath.Join(path, ownerName)
	if err := unix.Lstat(owner, &stat); err != nil || stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Size != int64(len(claim)) {
		return false
	}
	text, err := os.ReadFile(owner)
	return err == nil && string(text) == claim
}

// leaseTime is how long a broker may take to stop whose generator was killed.
const leaseTime = 10 * time.Second

// discard deletes a folder, unless it is in use.
func discard(path string) {
	owner, free := lock(filepath.Join(path, ownerName))
	defer owner.Close()
	if free && ended(filepath.Join(path, leaseName)) {
		_ = os.RemoveAll(path)
	}
}

// ended waits until nobody has a lease any more.
func ended(lease string) bool {
	for deadline := time.Now().Add(leaseTime); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		file, free := lock(lease)
		file.Close()
		if free {
			return true
		}
	}
	return false
}

// lock says whether the lock of a file is to be had, and has it until the file is closed. A file that is not there, which is
// nil, is nobody's.
func lock(path string) (file *os.File, free bool) {
	file, err := os.Open(path)
	if err != nil {
		return nil, errors.Is(err, os.ErrNotExist)
	}
	return file, unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil
}
