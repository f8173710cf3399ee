//go:build !portable

package owner

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
	"kernel.org/pub/linux/libs/security/libcap/psx"
)

// prepareCapabilities makes the permitted capabilities survive a change of user, for keepCapabilities.
func prepareCapabilities() { onAllThreads(unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, 1, 0) }

// keepCapabilities lets the process listen on any port, and lets it and its children read any file, such as a TLS key. With fullAccess they
// can also write and run any file. The same holds in Docker, which grants no capability for reading alone.
func keepCapabilities(fullAccess bool) {
	fullAccess = fullAccess || errors.Is(unix.Access("/proc/self/exe", unix.X_OK), unix.EACCES) // the broker runs itself to search the log
	header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	sets := new([2]unix.CapUserData)
	_ = unix.Capget(header, &sets[0]) // otherwise none is kept
	files := uintptr(unix.CAP_DAC_READ_SEARCH)
	if fullAccess || sets[0].Permitted&(1<<files) == 0 {
		files = unix.CAP_DAC_OVERRIDE
	}
	kept := sets[0].Permitted & (1<<files | 1<<unix.CAP_NET_BIND_SERVICE)
	*sets = [2]unix.CapUserData{{Effective: kept, Permitted: kept, Inheritable: kept}}
	onAllThreads(unix.SYS_CAPSET, uintptr(unsafe.Pointer(header)), uintptr(unsafe.Pointer(sets)), 0)
	onAllThreads(unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, files)
}

// onAllThreads makes a system call on every thread, as a best effort. Go refuses that in a build with cgo. Package psx can do it there,
// but kills the process if /proc does not list the threads.
//
//go:uintptrescapes
func onAllThreads(call, a, b, c uintptr) {
	do := psx.Syscall6
	if _, err := os.Stat(fmt.Sprintf("/proc/self/task/%d", os.Getpid())); err != nil {
		do = syscall.AllThreadsSyscall6
	}
	_, _, _ = do(call, a, b, c, 0, 0, 0)
}
