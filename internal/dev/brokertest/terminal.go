package brokertest

import (
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// OnTerminal calls run with an 80-column terminal whose input is typed, and returns the terminal's output.
func OnTerminal(t testing.TB, typed string, run func(terminal *os.File)) string {
	t.Helper()
	master, screen := openTerminal(t)
	defer master.Close()
	check(t, unix.IoctlSetWinsize(int(master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80}))
	shown := make(chan string)
	go func() {
		text, _ := io.ReadAll(master) // ends with an error when the terminal is closed
		shown <- string(text)
	}()
	_, err := master.WriteString(typed)
	check(t, err)
	run(screen)
	screen.Close()
	return strings.ReplaceAll(<-shown, "\r\n", "\n")
}
