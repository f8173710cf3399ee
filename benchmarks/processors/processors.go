package processors

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Shared is what others took of the processors in some time. Durations are CPU time, in nanoseconds when it is encoded.
type Shared struct {
	CPUs    int           `json:"cpus"`
	Elapsed time.Duration `json:"elapsed"`
	Others  time.Duration `json:"others"` // processes that are not part of the measurement
	Stolen  time.Duration `json:"stolen"` // by the host of this virtual machine, for other ones
	// Kernel is what threads of the kernel's own used. Most of what they do is write and sync what a broker has written.
	Kernel time.Duration `json:"kernel"`
	// Broker says that the broker's processes are not known: if it runs on this machine it is among the others.
	Broker bool `json:"broker_among_others,omitempty"`
}

const (
	// busyShare is from which part of all processors' time on others are worth a word: what runs on any machine takes less.
	busyShare = 0.05
	// busyLeast is what the kernel's counting may be off by, a tick of 10 ms on each of a few processors.
	busyLeast = 50 * time.Millisecond
)

// Busy says whether others took so much that the numbers may have suffered.
func (s *Shared) Busy() bool {
	taken := s.Others + s.Stolen
	return taken >= busyLeast && s.Share() >= busyShare
}

// Share is the part of all processors' time that others took.
func (s *Shared) Share() float64 {
	if s.CPUs == 0 || s.Elapsed <= 0 {
		return 0
	}
	return float64(s.Others+s.Stolen) / float64(s.Elapsed) / float64(s.CPUs)
}

// String says how many processors others used.
func (s *Shared) String() string {
	used := func(d time.Duration) float64 { return float64(d) / float64(max(s.Elapsed, 1)) }
	text := fmt.Sprintf("other processes used %.1f of %d CPUs", used(s.Others), s.CPUs)
	if s.Broker {
		text += ", including the broker if it is local"
	}
	if s.Stolen >= busyLeast {
		text += fmt.Sprintf("; the hypervisor took %.1f", used(s.Stolen))
	}
	return text
}

// Watch is a measurement under way.
type Watch struct {
	proc   string
	start  time.Time
	then   times
	kernel chan kernelThreads // what they had used; sent once

	// Known from End on.
	now     times
	elapsed time.Duration
	own     time.Duration
}

// times are what /proc says of CPU time since the machine's start.
type times struct {
	cpus         int
	used, stolen time.Duration
}

// kernelThreads are the CPU times of the kernel's threads by process id.
type kernelThreads map[string]time.Duration

// Begin starts watching, in some 50 µs. What takes milliseconds, to look at each process, is done meanwhile.
func Begin() *Watch { return begin("/proc") }

func begin(proc string) *Watch {
	w := &Watch{proc: proc, then: read(proc), start: time.Now(), kernel: make(chan kernelThreads, 1)}
	go func() { w.kernel <- readKernel(proc) }()
	return w
}

// End ends the time in question, as fast as Begin begins it. The measurement itself used own of it.
func (w *Watch) End(own time.Duration) {
	w.elapsed, w.now, w.own = time.Since(w.start), read(w.proc), own
}

// Shared says what others used between Begin and End. Where /proc cannot be read it is nil. It takes milliseconds.
func (w *Watch) Shared() *Shared {
	elapsed, now := w.elapsed, w.now
	if now.cpus == 0 || w.then.cpus == 0 {
		return nil
	}
	used := now.used - w.then.used - w.own
	then, kernel := <-w.kernel, time.Duration(0)
	for pid, cpu := range readKernel(w.proc) { // one that has ended since takes its time with it: that is little
		kernel += max(cpu-then[pid], 0)
	}
	used -= kernel
	all := time.Duration(now.cpus) * elapsed // a tick may be longer than what was measured
	return &Shared{
		CPUs: now.cpus, Elapsed: elapsed,
		Kernel: kernel, Others: min(max(used, 0), all), Stolen: min(max(now.stolen-w.then.stolen, 0), all),
	}
}

// clockTick is the unit of times in /proc: USER_HZ is 100 on every platform that Go runs on.
const clockTick = 10 * time.Millisecond

// read returns no CPUs when there is nothing to be read.
func read(proc string) (t times) {
	text, err := os.ReadFile(filepath.Join(proc, "stat"))
	if err != nil {
		return t
	}
	for line := range bytes.Lines(text) {
		fields := bytes.Fields(line)
		if len(fields) < 9 || !bytes.HasPrefix(fields[0], []byte("cpu")) {
			continue
		}
		if len(fields[0]) > len("cpu") {
			t.cpus++
			continue
		}
		// user, nice and system; idle, iowait and interrupts are nobody's.
		t.used, t.stolen = ticks(fields[1])+ticks(fields[2])+ticks(fields[3]), ticks(fields[8])
	}
	return t
}

func readKernel(proc string) kernelThreads {
	threads := kernelThreads{}
	files, _ := filepath.Glob(filepath.Join(proc, "[0-9]*", "stat")) // the pattern is sound
	for _, file := range files {
		if cpu, ok := kernelThread(file); ok {
			threads[filepath.Base(filepath.Dir(file))] = cpu
		}
	}
	return threads
}

// kernelThread reads the CPU time of a process from its file, if it is a thread of the kernel.
func kernelThread(file string) (cpu time.Duration, ok bool) {
	const isKernelThread = 0x00200000 // PF_KTHREAD
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, false // it has ended
	}
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:]) // the first is field 3, the state
	if len(fields) < 13 {
		return 0, false
	}
	flags, err := strconv.ParseUint(string(fields[6]), 10, 64)
	if err != nil || flags&isKernelThread == 0 {
		return 0, false
	}
	return ticks(fields[11]) + ticks(fields[12]), true
}

func ticks(field []byte) time.Duration {
	n, _ := strconv.ParseInt(string(field), 10, 64) // it is the kernel's
	return time.Duration(n) * clockTick
}

// Own is the CPU time that this process has used until now.
func Own() time.Duration {
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &used); err != nil {
		return 0
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
