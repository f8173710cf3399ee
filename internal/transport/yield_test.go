//go:build linux && !portable

package transport

import (
	"os"
	"runtime"
	"testing"
)

func TestYieldLetsAReaderWithInputRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	raw, _ := r.SyscallConn()
	const rounds = 50
	prompt := 0
	for range rounds {
		calls, waits := make(chan struct{}, 1), true
		go raw.Read(func(uintptr) bool {
			done := !waits
			waits = false
			calls <- struct{}{}
			return done
		})
		<-calls
		if _, err := w.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		Yield()
		prompt += len(calls)
		<-calls
		if _, err := r.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	if prompt < rounds/2 { // the scheduler promises no order
		t.Errorf("the reader ran during %d of %d yields", prompt, rounds)
	}
}
