package store

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

// logOf makes files of 10 records each from words: "100/3" is a segment of 100 bytes of which 3 are needed,
// "o20/19" one of the old generation; ! marks one that is suspected, !! one that is damaged.
func logOf(words string) (files []logFile) {
	for i, word := range strings.Fields(words) {
		f := logFile{first: segment.LSN(10*i + 1), last: segment.LSN(10*i + 10)}
		word, f.old = strings.CutPrefix(word, "o")
		f.compacted = f.old
		f.suspicion = suspicion(strings.Count(word, "!"))
		if _, err := fmt.Sscanf(strings.TrimRight(word, "!"), "%d/%d", &f.size, &f.needed); err != nil {
			panic(err)
		}
		files = append(files, f)
	}
	return files
}

func TestChoiceOfVictims(t *testing.T) {
	t.Parallel()
	const all = ^segment.LSN(0)
	for _, c := range []struct {
		name  string
		files string
		from  segment.LSN
		below segment.LSN
		share int64
		want  string // groups as numbers of files from-to
	}{
		{name: "nothing", files: "", want: ""},
		{name: "all is needed", files: "100/90 100/26", want: ""},
		{name: "one poor file", files: "100/90 100/25 100/90", want: "1-1"},
		{name: "neighbours", files: "100/10 100/10 100/10", want: "0-2"},
		{name: "a file that is needed parts them", files: "100/10 100/40 100/10 100/0", want: "0-0 2-3"},
		{name: "no more survivors than a file holds", files: "100/25 100/25 100/25 100/25 100/25", want: "0-0 1-4"},
		{name: "only below the floor", files: "100/1 100/1 100/1", below: 21, want: "0-1"},
		{name: "not the file that the floor lies in", files: "100/1 100/1", below: 20, want: "0-0"},
		{name: "a tight disk", files: "100/50 100/51 100/50", share: maxLivePercentTight, want: "0-0 2-2"},
		{name: "an old file that is like its newer neighbour joins", files: "o4/4 100/2", want: "0-1"},
		{name: "one that is much larger does not", files: "o20/20 100/1", want: "1-1"},
		{name: "old files grow together step by step", files: "o70/70 o20/20 100/5 100/5 100/5", want: "1-4"},
		{name: "not beyond the share of the whole", files: "o24/24 100/10", want: "1-1"},
		{name: "an old file of which little is needed", files: "100/90 o80/10 100/90", want: "1-1"},
		{name: "an old file that has nothing to give stays", files: "o4/4 o4/4", want: ""},
		{name: "little room is not worth it", files: "o30/1 100/90 o8/0", want: ""},
		{name: "what is retired is left alone", files: "100/0 o8/0 100/0 100/10 100/0", from: 31, want: "3-4"},
		{name: "not the file that it ends in", files: "100/0 100/0", from: 20, want: "1-1"},
		{name: "all is retired", files: "100/0 100/0", from: all, want: ""},
		{name: "a suspect goes alone", files: "100/1 100/1! 100/1", want: "0-0 1-1 2-2"},
		{name: "what is not compressed, when nothing else is written", files: "100/100 o90/90 100/60 o9/9", share: anyPercent, want: "0-0 2-3"},
		{name: "a damaged file stays", files: "100/1 100/1!! 100/1", want: "0-0 2-2"},
	} {
		choice := filePicker{from: c.from, below: max(c.below, 1), maxLive: max(c.share, maxLivePercent), target: 100, minGain: 50}
		if c.below == 0 {
			choice.below = all
		}
		var got []string
		for _, v := range choice.pick(logOf(c.files)) {
			got = append(got, fmt.Sprintf("%d-%d", (v.from-1)/10, (v.to-1)/10))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// What is written again is bounded whatever the traffic leaves behind: the log is simulated, a file after
// another, each of which loses some of what it holds at every step.
func TestRelocationWritesLittleAgainAndGivesTheRestBack(t *testing.T) {
	t.Parallel()
	const size = 1000
	for _, remains := range []int64{0, 1, 5, 20, 100, 200, 250, 300, 900} {
		for _, pass := range []int{1, 4, 30} { // files between two passes
			var files []logFile
			appended, written, next := int64(0), int64(0), segment.LSN(1)
			worth := filePicker{below: ^segment.LSN(0), maxLive: maxLivePercent, target: size, minGain: size / 2}
			for i := range testsize.Pick(600, 3000, 3000) {
				files = append(files, logFile{first: next, last: next + 9, size: size, needed: remains})
				next, appended = next+10, appended+size
				if i%pass != 0 {
					continue
				}
				for _, v := range worth.pick(files) {
					var kept []logFile
					merged := logFile{first: v.from, last: v.to, old: true, compacted: true}
					for _, f := range files {
						if f.first < v.from || f.last > v.to {
							kept = append(kept, f)
							continue
						}
						merged.needed += f.needed
						if f.last == v.to {
							merged.size = merged.needed + 1
							written += merged.size
							kept = append(kept, merged)
						}
					}
					files = kept
				}
			}
			disk, needed := int64(0), int64(0)
			for _, f := range files {
				disk += f.size
				needed += f.needed
			}
			if written > appended/3+int64(len(files))*2 {
				t.Errorf("%d remain, a pass each %d files: %d written again of %d", remains, pass, written, appended)
			}
			if disk > 4*needed+int64(pass+2)*size {
				t.Errorf("%d remain, a pass each %d files: %d files of %d for %d", remains, pass, len(files), disk, needed)
			}
		}
	}
}

func TestHistoryIsKeptWhole(t *testing.T) {
	t.Parallel()
	now := time.UnixMilli(1_000_000_000)
	const all = 1<<63 - 1
	for _, c := range []struct {
		name string
		retention
		want segment.LSN
	}{
		{"none: the newest file only", retention{most: all}, 41},
		{"less than the newest file has", retention{bytes: 100, most: all}, 41},
		{"more", retention{bytes: 101, most: all}, 31},
		{"everything", retention{bytes: 1 << 40, most: all}, 1},
		{"what is young", retention{time: 90 * time.Second, most: all}, 31},
		{"what is young, whatever the bytes", retention{time: 200 * time.Second, bytes: 101, most: all}, 11},
		{"not more than the disk has room for", retention{time: time.Hour, bytes: 1 << 40, most: 150}, 31},
		{"nothing where there is no room", retention{time: time.Hour, bytes: 1 << 40}, 41},
	} {
		files := logOf("100/0 100/0 100/0 100/0 100/0")
		for i := range files {
			files[i].newest = now.Add(time.Duration(i-4) * time.Minute)
		}
		if got := c.floor(files, now); got != c.want {
			t.Errorf("%s: from %d, want %d", c.name, got, c.want)
		}
	}
}

func TestHeldFilesAreReleasedForSpace(t *testing.T) {
	t.Parallel()
	const all = 1<<63 - 1
	for _, c := range []struct {
		name string
		retention
		files   string // the last one is above the floor
		overdue bool
		want    string
	}{
		{"room for all", retention{bytes: 1, most: all}, "100/0 100/0 100/0", false, "[]"},
		{"the oldest go first", retention{bytes: 1, most: 250}, "100/0 100/0 100/0 100/0", false, "[{1 20}]"},
		{"live files cost nothing", retention{bytes: 1, most: 200}, "100/0 100/90 100/0 100/90 100/0", false, "[{1 10}]"},
		{"no room", retention{bytes: 1}, "100/90 100/0 100/0", false, "[{1 20}]"},
		{"no history", retention{most: all}, "100/90 100/0 100/0", false, "[{1 20}]"},
		{"overdue files take no more than the history", retention{bytes: 1, most: all}, "o5/0 100/0 100/10 100/0", true, "[{11 20}]"},
	} {
		files := logOf(c.files)
		for i := range files {
			files[i].kept, files[i].overdue = true, c.overdue
		}
		if got := fmt.Sprint(c.release(files, files[len(files)-1].first, false)); got != c.want {
			t.Errorf("%s: released %s, want %s", c.name, got, c.want)
		}
	}
}

func TestHistoryBeginsWithATopologySnapshot(t *testing.T) {
	files := []logFile{
		{first: 1, last: 9, size: 100},
		{first: 10, last: 19, size: 100},
		{first: 20, last: 29, size: 100, continues: true},
		{first: 30, last: 39, size: 100, continues: true},
		{first: 40, last: 49, size: 100},
	}
	for r, want := range map[retention]segment.LSN{
		{bytes: 100, most: 1000}: 40,
		{bytes: 200, most: 1000}: 10,
		{bytes: 200, most: 300}:  20, // the disk allows no more
	} {
		if got := r.floor(files, time.Time{}); got != want {
			t.Errorf("%+v: floor %d, want %d", r, got, want)
		}
	}
}
