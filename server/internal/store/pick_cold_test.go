package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Each letter is a file: cold, young, held, damaged, being read, random or old-generation. Three cold files fill a new one.
func TestColdGroupsAndTheNextTimer(t *testing.T) {
	for kinds, want := range map[string]string{
		"cccc":    "0 to 2",
		"occr":    "1 to 2",
		"chc":     "0 to 0",
		"cbccccc": "3 to 5",
		"cbc":     "5s",
		"ccy":     "20m0s",
		"orhd":    never.String(),
	} {
		picker := coldPicker{
			now: time.Now(), target: 100, isBusy: func(f logFile) bool { return kinds[f.first] == 'b' },
			appraise: func(f *logFile) (appraisal, bool) {
				return appraisal{compressed: 30, shrinks: kinds[f.first] != 'r'}, true
			},
		}
		var files []logFile
		for i, kind := range kinds {
			f := logFile{first: segment.LSN(i), last: segment.LSN(i), size: 100, old: kind == 'o', kept: kind == 'h'}
			switch kind {
			case 'y':
				f.newest = picker.now.Add(-40 * time.Minute)
			case 'd':
				f.suspicion = damaged
			}
			files = append(files, f)
		}
		group, wait := picker.pick(files)
		got := wait.String()
		if group != nil {
			got = fmt.Sprintf("%d to %d", group[0].first, group[len(group)-1].last)
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", kinds, got, want)
		}
	}
}
