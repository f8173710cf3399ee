//go:build linux

package packaging_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// patience is how long a test waits for anything that has to happen.
const patience = time.Minute

// machine is a copy of this machine with a systemd and a network of its own. What it changes is in memory, and gone with it.
type machine struct {
	t      testing.TB
	leader int // process id of its systemd
}

// hierarchies are where control groups may be: those of version 2, or both of a machine that has version 1 too.
var hierarchies = []string{"/sys/fs/cgroup", "/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified"}

// boot makes the root of the copy and starts systemd there, in a control group of its own. The daemons that this machine has
// installed stay off.
const boot = `
for hierarchy in $HIERARCHIES; do
	if [ -e "$hierarchy/cgroup.procs" ]; then
		mkdir "$hierarchy/$GROUP"
		echo 0 >"$hierarchy/$GROUP/cgroup.procs" # the shell itself
	fi
done
mount --make-rprivate /
mount -t tmpfs tmpfs "$0"
cd "$0"
mkdir changes work root
mount -t overlay overlay -o "lowerdir=/,upperdir=$0/changes,workdir=$0/work" root
rm -f root/usr/sbin/policy-rc.d          # images for containers forbid packages to start anything
rm -f root/var/lib/man-db/auto-update    # an index of all manual pages takes longer than the test
exec systemd-nspawn --quiet --register=no --keep-unit --private-network --machine=millrace-package-test \
	--console=pipe --directory=root --boot -- --unit=basic.target --show-status=0`

func startMachine(t testing.TB) *machine {
	t.Helper()
	lane.Nightly(t, "starts a container")
	if os.Geteuid() != 0 {
		lane.Unsupported(t, "only root can start a container")
	}
	for _, tool := range []string{"systemd-nspawn", "dpkg-deb", "nsenter", "unshare"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is missing; Debian has it in systemd-container, dpkg or util-linux", tool)
		}
	}
	var output bytes.Buffer
	group := fmt.Sprint("millrace-", os.Getpid())
	// All processes are in a namespace that ends with unshare, which ends with the test, however that ends.
	cmd := exec.Command("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-euc", boot, t.TempDir())
	cmd.Env = append(os.Environ(), "HIERARCHIES="+strings.Join(hierarchies, " "), "GROUP="+group)
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		// The kernel sends Pdeathsig when the thread ends that has started the process, and dial ends threads.
		runtime.LockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
		}
		close(ended)
	}()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	m := &machine{t: t}
	t.Cleanup(func() {
		if m.leader != 0 {
			_ = syscall.Kill(m.leader, syscall.SIGKILL) // systemd-nspawn then tidies up and ends
		} else {
			_ = cmd.Process.Kill()
		}
		<-ended
		for _, hierarchy := range hierarchies {
			removeGroups(t, filepath.Join(hierarchy, group))
		}
	})
	m.eventually("systemd", func() bool {
		select {
		case <-ended:
			t.Fatalf("the container ended:\n%s", &output)
		default:
		}
		m.leader = systemdBelow(cmd.Process.Pid)
		if m.leader == 0 {
			return false
		}
		_, err := m.try("systemctl", "is-active", "--quiet", "basic.target")
		return err == nil
	})
	return m
}

// removeGroups removes a control group and those in it, which have no files that could be removed. The last processes may still
// be ending.
func removeGroups(t testing.TB, dir string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if entry.IsDir() {
			removeGroups(t, filepath.Join(dir, entry.Name()))
		}
	}
	eventually(t, "the end of control group "+dir, func() bool {
		err := os.Remove(dir)
		return err == nil || errors.Is(err, fs.ErrNotExist)
	})
}

// systemdBelow finds the systemd among the children of a process and theirs, 0 while there is none.
func systemdBelow(parent int) int {
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", parent, parent))
	for word := range strings.FieldsSeq(string(children)) {
		pid, err := strconv.Atoi(word)
		if err != nil {
			return 0
		}
		if name, _ := os.ReadFile("/proc/" + word + "/comm"); string(name) == "systemd\n" {
			return pid
		}
		if found := systemdBelow(pid); found != 0 {
			return found
		}
	}
	return 0
}

// try runs a command in the machine and returns what it says.
func (m *machine) try(name string, args ...string) (string, error) {
	enter := []string{"--target", strconv.Itoa(m.leader), "--all", "--root", "--wd", "--", name}
	cmd := exec.Command("nsenter", append(enter, args...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run is try for a command that must succeed.
func (m *machine) run(name string, args ...string) string {
	m.t.Helper()
	out, err := m.try(name, args...)
	if err != nil {
		m.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return out
}

// path is where this machine sees a file of that one.
func (m *machine) path(name string) string { return fmt.Sprintf("/proc/%d/root%s", m.leader, name) }

// dial connects to a port of the machine. A connection stays in the network in which it was made.
func (m *machine) dial(network, address string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result)
	go func() { // the thread has changed its network for good: it is locked, and ends with its goroutine
		runtime.LockOSThread()
		conn, err := m.dialHere(network, address)
		done <- result{conn, err}
	}()
	r := <-done
	return r.conn, r.err
}

func (m *machine) dialHere(network, address string) (net.Conn, error) {
	file, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", m.leader))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	return net.DialTimeout(network, address, patience)
}

func (m *machine) eventually(what string, done func() bool) {
	m.t.Helper()
	eventually(m.t, what, done)
}

// eventually waits for something that has to happen.
func eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	brokertest.EventuallyWithin(t, patience, what, done)
}
