package shipper_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/restorer"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/tools/logtest"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// at returns the time of a second in a test's history. Second 0 stands for no time.
func at(second int) time.Time {
	if second == 0 {
		return time.Time{}
	}
	return time.Date(2020, 1, 1, 0, 0, second, 0, time.UTC)
}

// history is a group's log. Record 1 creates a virtual host, record 2 a queue, and the others are messages.
type history struct {
	line, parent  string
	group, groups int
	start         int // record n is written at second start+n
	records       int // an even number; each chunk has two
	bases         []int
	body          int                   // further bytes of each message
	whole         bool                  // as the bases say
	changes       map[int]access.Change // in place of messages
}

type restoreFixture struct {
	*testing.T
	cfg      restoring.Config
	catalog  *offsite.Catalog
	warnings string
	data     string // of the last restore
}

func backUp(t *testing.T, histories ...history) *restoreFixture {
	t.Parallel()
	return backUpAlone(t, histories...)
}

// backUpAlone is for tests that set variables.
func backUpAlone(t *testing.T, histories ...history) *restoreFixture {
	f := &restoreFixture{T: t}
	f.cfg = restoring.Config{
		Location: t.TempDir(),
		Warn:     func(format string, args ...any) { f.warnings += fmt.Sprintf(format, args...) },
		Progress: func(string, int64, string) restoring.Progress { return unwatched{} },
	}
	b, err := bucket.Open(f.cfg.Location, bucket.Config{})
	f.must(err)
	f.catalog = offsite.New(b, nil)
	for _, h := range histories {
		f.upload(h)
	}
	return f
}

func (f *restoreFixture) must(errs ...error) {
	f.Helper()
	if err := errors.Join(errs...); err != nil {
		f.Fatal(err)
	}
}

func (h history) write(t *testing.T) (data string) {
	var now atomic.Int64
	return logtest.WriteWith(t, wal.Config{SegmentSize: 64 << 10, Now: now.Load}, func(w *logtest.Writer) {
		for n := 1; n <= h.records; n++ {
			now.Store(at(h.start + n).UnixMilli())
			switch {
			case n == 1:
				w.Change(access.Encode(access.PutVHost{VHost: access.VHost{Name: "/"}}))
			case n == 2:
				w.Queue("q")
			case h.changes[n] != nil:
				w.Add(func(b *segment.Batch) { b.Append(segment.KindTopology, 0, 0, 0, access.Encode(h.changes[n]).Raw()) })
			default:
				w.Publish("", "q", "m"+strings.Repeat(".", h.body), 2)
			}
		}
	})
}

func (f *restoreFixture) upload(h history) {
	ctx, group := f.Context(), f.catalog.Group(h.line, h.group)
	log, err := wal.OpenReader(filepath.Join(h.write(f.T), "log"))
	f.must(err, f.catalog.EnsureLine(ctx, offsite.Line{ID: h.line, Parent: h.parent, Created: at(h.start)}))
	defer log.Close()
	replica, err := follower.Open(follower.Config{Data: f.TempDir(), SegmentSize: 64 << 10})
	f.must(err)
	defer replica.Close()
	var chunk offsite.ChunkBuilder
	for n, entries := 1, log.Entries(1); n <= h.records; n++ {
		e, err := entries.Next()
		f.must(err, replica.Take(e))
		chunk.Add(e)
		if n%2 == 0 {
			f.must(group.PutChunk(ctx, &chunk))
			chunk.Reset()
		}
		if slices.Contains(h.bases, n) {
			dir := f.TempDir()
			_, err := replica.Backup(ctx, dir)
			f.must(err)
			base, err := group.UploadFiles(ctx, dir, nil)
			base.Created, base.Groups, base.Whole = base.Time, h.groups, h.whole
			f.must(err, group.PutBase(ctx, base))
		}
	}
}

func (f *restoreFixture) source() restoring.Source {
	s, err := restorer.Open(f.cfg)
	f.must(err)
	return s
}

// restores checks the last record of each group.
func (f *restoreFixture) restores(until int, want ...uint64) restoring.Result {
	f.Helper()
	f.data, f.warnings = f.TempDir(), ""
	result, err := f.source().Restore(f.Context(), f.data, time.Time{}, at(until))
	f.must(err)
	if !slices.EqualFunc(result.Groups, want, func(g restoring.Group, last uint64) bool { return g.Last == last }) {
		f.Fatalf("until second %d: %+v, want records %v", until, result.Groups, want)
	}
	return result
}

func (f *restoreFixture) refuses(since, until int, texts ...string) {
	f.Helper()
	_, err := f.source().Restore(f.Context(), f.TempDir(), at(since), at(until))
	f.says(fmt.Sprint(err), texts...)
}

func (f *restoreFixture) says(got string, texts ...string) {
	f.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			f.Errorf("%q lacks %q", got, text)
		}
	}
}

// lists checks the first and last second of each span.
func (f *restoreFixture) lists(want ...int) {
	f.Helper()
	lines, err := f.source().List(f.Context())
	f.must(err)
	var got []int
	for _, s := range lines[0].Spans {
		got = append(got, s.From.Second(), s.To.Second())
	}
	if !slices.Equal(got, want) {
		f.Errorf("spans %v, want %v", got, want)
	}
}

// object returns the path of an object of group 0 in line a.
func (f *restoreFixture) object(folder string, record int) string {
	paths, err := filepath.Glob(fmt.Sprintf("%s/a/0/%s/%020d*", f.cfg.Location, folder, record))
	f.must(err)
	return paths[0]
}

func TestRestoreEndsWithTheLastBatchOfItsTime(t *testing.T) {
	f := backUp(t, history{line: "a", records: 30, bases: []int{3, 25}})
	f.lists(3, 30)
	for _, c := range []struct{ until, base, last int }{{3, 3, 3}, {23, 3, 23}, {26, 25, 26}, {0, 25, 30}, {40, 25, 30}} {
		g := f.restores(c.until, uint64(c.last)).Groups[0]
		var digest state.Digest
		f.must(json.Unmarshal(g.Digest, &digest))
		if int(g.Base) != c.base || !g.Time.Equal(at(c.last)) || g.EndsEarly != (c.until > c.last) || digest.Queues[0].Messages != c.last-2 {
			t.Errorf("%+v: restored %+v with %+v", c, g, digest)
		}
		dry, err := f.source().Restore(t.Context(), "", time.Time{}, at(c.until))
		if err != nil || dry.Groups[0].Last != g.Last {
			t.Errorf("%+v: dry run %+v, %v", c, dry, err)
		}
	}
	const covers = "covers 2020-01-01T00:00:03.000Z to 2020-01-01T00:00:30.000Z"
	f.refuses(0, 2, "before the oldest base", covers)
	f.refuses(2, 9, "before the oldest base", covers)
	f.refuses(0, 2e9, "in the future", covers)
}

func TestRestoreRefusesAGap(t *testing.T) {
	f := backUp(t, history{line: "a", records: 10, bases: []int{2, 8}})
	f.must(os.Remove(f.object("log", 5)), f.catalog.Group("a", 0).MarkGap(t.Context(), 7))
	f.lists(2, 4, 8, 10)
	f.refuses(0, 6, "gap", "00:04.000Z and")
	f.refuses(3, 9, "gap")
	f.restores(9, 9)
}

func TestALostChunkNamesTheLastTimeThatCanBeReached(t *testing.T) {
	f := backUp(t, history{line: "a", records: 10, bases: []int{2}})
	f.must(os.Truncate(f.object("log", 9), 40))
	f.refuses(0, 0, "damaged", "00:08.000Z")
	f.must(os.Truncate(f.object("log", 5), 40))
	f.refuses(0, 7, "damaged", "--until 2020-01-01T00:00:04.000Z")
	f.must(os.Remove(f.object("log", 5)))
	f.refuses(0, 7, "records 5 to 6 are missing", "--until 2020-01-01T00:00:04.000Z")
	f.restores(4, 4)
	if lines, err := f.source().Verify(t.Context()); err != nil || len(lines[0].Faults) != 2 || !lines[0].Spans[0].To.Equal(at(4)) {
		t.Errorf("verify: %+v, %v", lines, err)
	}
}

func TestAnOlderBaseReplacesADamagedOne(t *testing.T) {
	f := backUp(t, history{line: "a", records: 8, bases: []int{2, 7}})
	f.must(os.Truncate(f.object("files", 7), 20))
	f.restores(0, 8)
	f.says(f.warnings, "an older one")
	f.must(os.Remove(f.object("log", 7)))
	f.refuses(0, 0, "missing")
	f.refuses(0, 7, "missing", "00:06.000Z")
}

func TestSinceMayPrecedeBasesThatHaveEveryRecord(t *testing.T) {
	f := backUp(t, history{line: "a", groups: 2, records: 6, bases: []int{4}, whole: true},
		history{line: "a", group: 1, groups: 2, records: 4, bases: []int{3}})
	f.refuses(1, 0, "before the oldest base") // of group 1
	f.refuses(3, 3, "before the oldest base")
	_, err := f.source().Restore(t.Context(), "", at(3), time.Time{})
	f.must(err)
}

func TestRestoreTakesTheLineThatWasLive(t *testing.T) {
	f := backUp(t, history{line: "a", records: 6, bases: []int{2}}, history{line: "b", parent: "a", start: 10, records: 4, bases: []int{2}})
	f.refuses(0, 1, "no line covers")
	f.restores(9, 6)
	f.refuses(0, 0, "several lines", "line a covers", "line b (restored from a) covers") // a may be idle, and b a rehearsal
	f.takeOver("b")
	f.restores(9, 6)
	f.restores(13, 3)
	f.restores(0, 4)
	f.says(f.warnings, "using line b")
}

func (f *restoreFixture) takeOver(line string) {
	cfg := f.cfg
	cfg.Line = line
	source, err := restorer.Open(cfg)
	f.must(err)
	_, err = source.TakeOver(f.Context(), "", true)
	f.must(err)
}

func TestRestoreDoesNotGuessBetweenLines(t *testing.T) {
	f := backUp(t, history{line: "a", records: 12, bases: []int{2}}, history{line: "rehearsal", start: 4, records: 4, bases: []int{2}})
	f.restores(3, 3)
	f.refuses(0, 7, "--line", "line a covers", "line rehearsal covers")
	f.refuses(0, 10, "several lines") // the rehearsal may be an idle replacement
	f.refuses(0, 0, "several lines", "--line")
	f.cfg.Line = "rehearsal"
	f.restores(7, 3)
	parent, _ := os.ReadFile(filepath.Join(f.data, groupdir.BackupParent))
	f.says(string(parent), "rehearsal")
	f.cfg.Line = "b"
	f.refuses(0, 7, `no line "b"`)
}

func TestGroupsMayBeIdleOrAddedLaterButNotMissing(t *testing.T) {
	host := access.PutVHost{VHost: access.VHost{Name: "late", ID: 2, Group: 2, Remote: true}}
	f := backUp(t,
		history{line: "a", groups: 2, records: 10, bases: []int{2}, changes: map[int]access.Change{9: host}},
		history{line: "a", group: 1, groups: 2, records: 2, bases: []int{2}},
		history{line: "a", group: 2, groups: 3, start: 6, records: 6, bases: []int{2}})
	f.lists(2, 12)
	if groups := f.restores(0, 10, 2, 6).Groups; !groups[1].EndsEarly || groups[2].EndsEarly {
		t.Errorf("restored %+v, want group 1 to end early", groups)
	}
	f.restores(5, 5, 2)
	f.restores(11, 10, 2, 5)
	for n := range 3 {
		f.must(os.Remove(filepath.Join(groupdir.Path(f.data, n), groupdir.PauseBridges)))
	}
	f.must(os.RemoveAll(f.cfg.Location + "/a/2"))
	f.refuses(0, 0, `group 2, which holds virtual host "late", is missing`)
	f.must(os.RemoveAll(f.cfg.Location + "/a/1"))
	f.refuses(0, 0, "group 1 is missing")
}

func TestTheDirectoryCatchesUpWithItsCopies(t *testing.T) {
	copies := map[int]access.Change{
		3: access.NoteDirectory{Revision: access.Revision{Cluster: "a", Record: 5}}, // by a node whose clock is behind
		4: access.NoteDirectory{Revision: access.Revision{Cluster: "a", Record: 9}},
	}
	f := backUp(t, history{line: "a", records: 6, bases: []int{2}}, history{line: "a", group: 1, records: 4, bases: []int{2}, changes: copies})
	f.restores(3, 5, 3)
	f.restores(0, 6, 4)
	f.says(f.warnings, "may be missing")
}

func TestRestoreLeavesNoPreallocatedFiles(t *testing.T) {
	f, dir := backUp(t, history{line: "a", records: 8, bases: []int{2}}), t.TempDir()
	_, err := f.source().Restore(t.Context(), dir, time.Time{}, at(8))
	f.must(err)
	if spares, _ := filepath.Glob(filepath.Join(dir, "log", "spare-*")); len(spares) > 0 {
		t.Errorf("the restored log has %v", spares)
	}
}

func TestALossNeverLeadsToOlderDataUnasked(t *testing.T) {
	for lost, cause := range map[string]string{
		"b":                             "line b, which began at 2020-01-01T00:00:10.000Z, is missing",
		"b/line":                        "description is missing",
		"b/line a/children":             "description is missing",
		"b/0":                           "line b was written later",
		"b/0/bases":                     "line b was written later",
		"b/0/bases b/line a/children":   "description is missing",
		"b/0/files":                     "does not exist",
		"b/0/log":                       "records 1 to 4 are missing",
		"b/0/log/*3 b/0/log/*5":         "records 3 to 4 are missing",
		"b/0/log/*3 b/0/log/*5 b/0/f*s": "records 3 to 4 are missing",
	} {
		t.Run(lost, func(t *testing.T) {
			f := backUp(t, history{line: "a", records: 8, bases: []int{2}}, history{line: "b", parent: "a", start: 10, records: 6, bases: []int{4}})
			f.takeOver("b")
			for pattern := range strings.FieldsSeq(lost) {
				paths, err := filepath.Glob(filepath.Join(f.cfg.Location, pattern))
				f.must(err, os.RemoveAll(paths[0]))
			}
			f.refuses(0, 0, cause)
			if lines, err := f.source().Verify(t.Context()); err != nil || !slices.ContainsFunc(lines, func(l restoring.Line) bool { return l.Faults != nil }) {
				t.Errorf("verify: %+v, %v", lines, err)
			}
			f.restores(7, 7)
			f.cfg.Line = "a"
			f.restores(0, 8)
		})
	}
}

func TestALineWithoutItsDescriptionIsRestoredOnRequest(t *testing.T) {
	f := backUp(t, history{line: "a", records: 6, bases: []int{2}})
	f.must(os.RemoveAll(f.cfg.Location + "/a/line"))
	f.refuses(0, 0, "--line a restores what is left")
	f.cfg.Line = "a"
	f.restores(0, 6)
	f.says(f.warnings, "may be missing")
}

func TestAnOutlivedLineMayBeDeleted(t *testing.T) {
	f := backUp(t, history{line: "a", records: 12, bases: []int{2}}, history{line: "test", parent: "a", start: 4, records: 2, bases: []int{2}})
	f.must(os.RemoveAll(f.cfg.Location+"/test"), os.MkdirAll(f.cfg.Location+"/photos/2020/log/summer", 0o750))
	f.restores(0, 12)
	if lines, err := f.source().Verify(t.Context()); err != nil || len(lines) != 1 || lines[0].Faults != nil || f.warnings != "" {
		t.Errorf("verify: %+v, %v; warnings: %s", lines, err, f.warnings)
	}
}

// serve makes the fixture read its folder through S3. interfere may answer a request itself; hidden objects are left out of listings.
func (f *restoreFixture) serve(interfere func(w http.ResponseWriter, key string) bool, hidden string) {
	files, err := bucket.Open(f.cfg.Location, bucket.Config{})
	f.must(err)
	root := f.cfg.Location
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key, prefix := strings.TrimPrefix(r.URL.Path, "/backups/"), r.FormValue("prefix")
		switch {
		case interfere(w, key):
		case key != "":
			http.ServeFile(w, r, filepath.Join(root, key))
		default:
			fmt.Fprint(w, "<ListBucketResult>")
			for object := range files.List(r.Context(), prefix, "") {
				if folder, _, deep := strings.Cut(object.Name[len(prefix):], "/"); deep && r.FormValue("delimiter") != "" {
					fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s%s/</Prefix></CommonPrefixes>", prefix, folder)
				} else if object.Name != hidden {
					fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", object.Name)
				}
			}
			fmt.Fprint(w, "</ListBucketResult>")
		}
	}))
	f.Cleanup(server.Close)
	f.cfg.Location = "s3://backups"
	for name, value := range map[string]string{"ENDPOINT_URL_S3": server.URL, "REGION": "auto", "ACCESS_KEY_ID": "key", "SECRET_ACCESS_KEY": "secret"} {
		f.Setenv("AWS_"+name, value)
	}
}

func TestARestoreWaitsForABusyStoreAndKeepsWhatItHas(t *testing.T) {
	f := backUpAlone(t, history{line: "a", records: 8, bases: []int{2}})
	var refusals, parts atomic.Int32
	f.serve(func(w http.ResponseWriter, key string) bool {
		if strings.Contains(key, "/files/") {
			parts.Add(1)
		}
		busy := strings.HasSuffix(key, "/log/00000000000000000005") && refusals.Add(1) <= 4 // all of the S3 library's own attempts
		if busy {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return busy
	}, "")
	f.restores(0, 8)
	f.says(f.warnings, "503 Service Unavailable", "retrying")
	withOutage := parts.Swap(0)
	f.restores(0, 8)
	if parts.Load() != withOutage {
		t.Errorf("%d parts were read instead of %d", withOutage, parts.Load())
	}
}

func TestAnUnlistedLastChunkIsNoticed(t *testing.T) {
	f := backUpAlone(t, history{line: "a", records: 8, bases: []int{2}})
	f.serve(func(http.ResponseWriter, string) bool { return false }, "a/0/log/00000000000000000007")
	f.refuses(0, 0, "listing lacks it", "--until 2020-01-01T00:00:06.000Z")
}

func (f *restoreFixture) mark(group, second int, mark offsite.Mark) {
	_, err := f.catalog.Group("a", group).NewMarker().Put(f.Context(), at(second), mark)
	f.must(err)
}

func TestMarksProveThatLastChunksAndNewGroupsAreLost(t *testing.T) {
	f := backUp(t, history{line: "a", records: 8, bases: []int{2}})
	f.mark(0, 9, offsite.Mark{Last: 8, Groups: 2})
	f.must(os.Remove(f.object("log", 7)))
	f.refuses(0, 0, "records 7 to 8 are missing", "--until 2020-01-01T00:00:06.000Z")
	f.restores(6, 6)
	lines, err := f.source().Verify(t.Context())
	f.must(err)
	f.says(fmt.Sprint(lines[0].Faults), "records 7 to 8 are missing", "a/1/bases/: there is no complete base")
}

func TestAGroupThatLaggedIsNotTakenForAnIdleOne(t *testing.T) {
	f := backUp(t, history{line: "a", groups: 2, records: 4, bases: []int{2}}, history{line: "a", group: 1, groups: 2, records: 4, bases: []int{2}})
	f.mark(0, 600, offsite.Mark{Last: 4, Complete: at(600)})
	for _, second := range []int{30, 599} {
		f.mark(1, second, offsite.Mark{Last: 4, Complete: at(second)})
		if groups := f.restores(0, 4, 4).Groups; !groups[0].Complete.Equal(at(600)) || !groups[1].Complete.Equal(at(second)) {
			t.Errorf("restored %+v, want group 1 to be complete until second %d", groups, second)
		}
	}
}
