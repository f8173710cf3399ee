package processors

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// machine is what /proc says, in ticks of 10 ms.
type machine struct {
	user, nice, system, stolen int
	kernel, process            int // of a thread of the kernel, and of a process
}

func (m machine) write(t *testing.T, proc string) {
	t.Helper()
	files := map[string]string{
		"stat": fmt.Sprintf("cpu  %d %d %d 99999 777 55 44 %d 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\ncpu1 1 1 1 1 1 1 1 1 0 0\nintr 5 5 5 5 5 5 5 5 5\n",
			m.user, m.nice, m.system, m.stolen),
		"2/stat": fmt.Sprintf("2 (kworker/0:1 (x)) S 0 0 0 0 -1 %d 0 0 0 0 %d 3 0 0 20 0", 0x00200040, m.kernel),
		"7/stat": fmt.Sprintf("7 (sh) S 1 7 7 0 -1 4194304 0 0 0 0 %d 0 0 0 20 0", m.process),
	}
	for name, text := range files {
		path := filepath.Join(proc, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOthersAreToldApart(t *testing.T) {
	for _, test := range []struct {
		name string
		now  machine
		own  time.Duration
		want Shared
		busy bool
	}{
		{"a quiet machine", machine{user: 200, kernel: 10}, time.Second, Shared{}, false},
		{"a process", machine{user: 250, nice: 30, system: 20, process: 100, kernel: 10}, time.Second, Shared{Others: time.Second}, true},
		{"the kernel writes", machine{user: 200, system: 100, kernel: 110}, time.Second, Shared{Kernel: time.Second}, false},
		{"the host", machine{user: 200, stolen: 40, kernel: 10}, time.Second, Shared{Stolen: 400 * time.Millisecond}, true},
		{"less than was measured", machine{user: 200, kernel: 10}, 3 * time.Second, Shared{}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			proc := t.TempDir()
			machine{user: 100, kernel: 10}.write(t, proc)
			w := begin(proc)
			w.start = w.start.Add(-2 * time.Second)
			w.kernel <- <-w.kernel // it has been read
			test.now.write(t, proc)
			w.End(test.own)
			got := w.Shared()
			if got == nil || got.Others != test.want.Others || got.Kernel != test.want.Kernel || got.Stolen != test.want.Stolen || got.CPUs != 2 || got.Busy() != test.busy {
				t.Errorf("%+v, busy: %v", got, got.Busy())
			}
		})
	}
}

func TestNothingIsSaidWithoutProc(t *testing.T) {
	w := begin(t.TempDir())
	w.End(0)
	if got := w.Shared(); got != nil {
		t.Errorf("%+v", got)
	}
}

func TestSharedProcessorsAreWorded(t *testing.T) {
	s := Shared{CPUs: 4, Elapsed: 2 * time.Second, Others: 3 * time.Second, Stolen: time.Second, Broker: true}
	for _, want := range []string{"1.5 of 4 CPUs", "including the broker", "took 0.5"} {
		if !strings.Contains(s.String(), want) {
			t.Errorf("no %q in %q", want, s.String())
		}
	}
}
