package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// openTerminal returns the two ends of a pseudo-terminal.
func openTerminal(t *testing.T) (user, program *os.File) {
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { user.Close() })
	n, err := unix.IoctlGetUint32(int(user.Fd()), unix.TIOCGPTN)
	if err = errors.Join(err, unix.IoctlSetPointerInt(int(user.Fd()), unix.TIOCSPTLCK, 0)); err == nil {
		program, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return user, program
}

func TestRedirectedOutputIsNotConsent(t *testing.T) {
	user, program := openTerminal(t)
	c, declined := new(cobra.Command), errors.New("declined")
	c.SetIn(program)
	c.SetOut(io.Discard)
	c.SetErr(io.Discard)
	fmt.Fprintln(user, "n")
	if !Interactive(c) || !errors.Is(Confirm(t.Context(), c, "Delete it?", declined), declined) {
		t.Error("the user's answer did not count")
	}
	program.Close()
	if shown, _ := io.ReadAll(user); !strings.Contains(string(shown), "Delete it? [y/N]") { // reading ends with EIO
		t.Errorf("the terminal shows %q", shown)
	}
	c.SetIn(strings.NewReader(""))
	if Interactive(c) {
		t.Error("a script would be asked")
	}
}
