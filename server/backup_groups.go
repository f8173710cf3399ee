package server

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// backupPath is where a node asks another for a copy of a group. The answer is a tar stream, described by backupHeader.
	backupPath   = "/cluster/backup/"
	backupHeader = "Millrace-Backup"
	// backupStall is how long such a stream may stand still.
	backupStall = time.Minute
	// backupPiece is how much of a file must pass within backupStall.
	backupPiece = 1 << 20
)

// backupGroups makes a backup of several groups, and leaves out those above 0 for which copyGroup fails. Group 0 comes last: a restored
// group deletes the virtual hosts that the directory lacks, so the directory must not be the older copy.
func backupGroups(
	ctx context.Context, data, to, version string, groups []int, copyGroup func(group int, to string) (store.Backup, error),
) (done control.Backup, err error) {
	remove, err := makeBackupFolder(data, to)
	if err != nil {
		return done, control.Refused(err)
	}
	parent, start := filepath.Dir(groupdir.Path(to, 1)), time.Now()
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(parent), remove())
		}
	}()
	if err := os.Mkdir(parent, 0o750); err != nil {
		return done, err
	}
	var problems []string
	for _, group := range groups[1:] {
		b, err := copyGroup(group, groupdir.Path(to, group))
		if err == nil && b.Last == 0 { // the node has not got its first copy
			err = cmp.Or(os.RemoveAll(groupdir.Path(to, group)), errNoReplica)
		}
		if err != nil {
			problems = append(problems, fmt.Sprintf("group %d: %v", group, err))
		}
		if err := ctx.Err(); err != nil {
			return done, err
		}
	}
	last := filepath.Join(parent, "0") // a copy needs an empty folder
	b, err := copyGroup(0, last)
	if err != nil {
		return done, fmt.Errorf("group 0: %w", err)
	}
	for _, name := range []string{"index", "log"} {
		if err := os.Rename(filepath.Join(last, name), filepath.Join(to, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return done, err
		}
	}
	b.Time = start
	done, _ = told(b, version, nil)
	done.Groups, done.Problems = slices.Max(groups)+1, strings.Join(problems, "; ")
	return done, errors.Join(os.Remove(last), groupdir.Sync(parent, to, filepath.Dir(to)))
}

// makeBackupFolder creates a folder outside the data folder, or checks that it is empty. remove undoes that, and takes group 0 away.
func makeBackupFolder(data, to string) (remove func() error, err error) {
	if !filepath.IsAbs(to) {
		return nil, fmt.Errorf("%s is not an absolute path", to)
	}
	own, err := os.Stat(data)
	if err != nil {
		return nil, err
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(to))
	if err != nil {
		return nil, err
	}
	for dir := parent; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && os.SameFile(info, own) {
			return nil, fmt.Errorf("%s is inside the data folder %s", to, data)
		}
	}
	if err := os.Mkdir(to, 0o750); !errors.Is(err, fs.ErrExist) {
		return func() error { return os.RemoveAll(to) }, err
	}
	entries, err := os.ReadDir(to)
	if len(entries) > 0 {
		err = fmt.Errorf("%s is not empty: it contains %s", to, entries[0].Name())
	}
	return func() error {
		return errors.Join(os.RemoveAll(filepath.Join(to, "log")), os.RemoveAll(filepath.Join(to, "index")))
	}, err
}

// memberOperator is the operator of a cluster's node, whose backups cover all groups.
type memberOperator struct {
	operator
	member *member
}

// Backup implements control.Operator.
func (o memberOperator) Backup(ctx context.Context, to string) (control.Backup, error) {
	m, data := o.member, o.member.server.config.Load().Data
	present, err := groupdir.List(data)
	if err != nil {
		return control.Backup{}, control.Refused(err)
	}
	groups := make([]int, max(m.groups.Count(), slices.Max(present)+1))
	if len(groups) == 1 {
		return o.operator.Backup(ctx, to)
	}
	for i := range groups {
		groups[i] = i
	}
	var leaderless []string
	done, err := backupGroups(ctx, data, to, o.version, groups, func(group int, to string) (store.Backup, error) {
		b, err := m.copyFromLeader(ctx, group, to)
		if err != nil {
			if b, err = m.copyFromAny(ctx, group, to); err == nil {
				leaderless = append(leaderless, strconv.Itoa(group))
			}
		}
		return b, err
	})
	done.Leaderless = strings.Join(leaderless, ", ")
	return done, err
}

// memberFolder is the data folder of a member in any role.
type memberFolder struct{ member *member }

// Backup implements folder.
func (f memberFolder) Backup(ctx context.Context, to string) (store.Backup, error) {
	return f.member.backupReplica(ctx, 0, to)
}

// CopyIndex implements folder. A name below groups/N asks for the index of that group.
func (f memberFolder) CopyIndex(name string) error {
	group := 0
	for n := 1; n < groupdir.Max && group == 0; n++ {
		if filepath.Dir(name) == groupdir.Path("", n) {
			group, name = n, filepath.Base(name)
		}
	}
	node := f.member.groups.Node(group)
	if node == nil {
		return errNoReplica
	}
	if t, _ := f.member.serving(group); t != nil && t.enter(&t.requests) {
		defer t.requests.Done()
		return t.broker.CopyIndex(name)
	}
	return node.CopyIndex(name)
}

var errNoReplica = errors.New("the node has no replica of the group")

func (m *member) backupReplica(ctx context.Context, group int, to string) (store.Backup, error) {
	if node := m.groups.Node(group); node != nil {
		return node.Backup(ctx, to)
	}
	return store.Backup{}, errNoReplica
}

// copyFromLeader copies a group from its leader, which has all confirmed messages.
func (m *member) copyFromLeader(ctx context.Context, group int, to string) (done store.Backup, err error) {
	from := func(node string) bool {
		done, err = m.copyFrom(ctx, node, group, to)
		return err == nil
	}
	wait, cancel := context.WithTimeout(ctx, holdRequest)
	defer cancel()
	if m.reachLeader(wait, group, func(*term) bool { return from(m.name) }, func(l relay.Leader) bool { return from(l.Name) }) {
		return done, nil
	}
	if leader, _ := m.groups.Leader(group); leader != "" {
		return m.copyFrom(ctx, leader, group, to)
	}
	return done, errNoLeader
}

// copyFromAny copies a group from the first node that has a replica.
func (m *member) copyFromAny(ctx context.Context, group int, to string) (store.Backup, error) {
	nodes := []string{m.name}
	for _, other := range m.groups.Status().Members {
		if !slices.Contains(nodes, other.Name) {
			nodes = append(nodes, other.Name)
		}
	}
	var failures []error
	for _, node := range nodes {
		done, err := m.copyFrom(ctx, node, group, to)
		if err == nil {
			return done, nil
		}
		failures = append(failures, err)
	}
	return store.Backup{}, errors.Join(failures...)
}

func (m *member) copyFrom(ctx context.Context, node string, group int, to string) (done store.Backup, err error) {
	if node == m.name {
		return m.backupReplica(ctx, group, to)
	}
	if done, err = m.fetchGroup(ctx, node, group, to); err != nil {
		err = errors.Join(fmt.Errorf("node %s: %w", node, err), os.RemoveAll(to))
	}
	return done, err
}

// fetchGroup stores and verifies another node's copy of a group. After an error, the caller removes the folder.
func (m *member) fetchGroup(ctx context.Context, node string, group int, to string) (done store.Backup, err error) {
	stream, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(backupStall, cancel)
	defer stalled.Stop()
	answer, err := m.relay.Fetch(stream, relay.Leader{Name: node}, backupPath+strconv.Itoa(group), nil)
	if err != nil {
		return done, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(answer.Body, 1<<10)) // a partial message is still useful
		return done, errors.New(cmp.Or(strings.TrimSpace(string(text)), answer.Status))
	}
	if err := json.Unmarshal([]byte(answer.Header.Get(backupHeader)), &done); err != nil {
		return done, err
	}
	if err := receiveFiles(answer.Body, to, func() { stalled.Reset(backupStall) }); err != nil {
		return done, err
	}
	report, err := wal.VerifyWatched(filepath.Join(to, "log"), func(int64) error { return ctx.Err() })
	if err == nil && len(report.Faults) > 0 {
		err = fmt.Errorf("the copy is damaged: %w", report.Faults[0])
	}
	return done, err
}

// receiveFiles writes and syncs the files that sendFiles has sent.
func receiveFiles(from io.Reader, to string, progress func()) error {
	folders := []string{to}
	for files := tar.NewReader(from); ; {
		head, err := files.Next()
		if err == io.EOF { // HTTP reports a stream that breaks off with another error
			return groupdir.Sync(folders...)
		}
		if err != nil {
			return err
		}
		part, name, _ := strings.Cut(head.Name, "/")
		if part != "log" && part != "index" || !filepath.IsLocal(name) || name != filepath.Base(name) || head.Typeflag != tar.TypeReg {
			return fmt.Errorf("%.100q is not a file of a data folder", head.Name)
		}
		dir := filepath.Join(to, part)
		if !slices.Contains(folders, dir) {
			folders = append(folders, dir)
			if err := os.MkdirAll(dir, 0o750); err != nil {
				return err
			}
		}
		file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
		if err != nil {
			return err
		}
		if err := errors.Join(copyPieces(file, files, head.Size, progress), file.Sync(), file.Close()); err != nil {
			return err
		}
	}
}

// copyPieces is io.CopyN that calls progress before each piece.
func copyPieces(to io.Writer, from io.Reader, size int64, progress func()) error {
	for ; size > 0; size -= backupPiece {
		progress()
		if _, err := io.CopyN(to, from, min(size, backupPiece)); err != nil {
			return err
		}
	}
	return nil
}

// serveBackup is the other node's side of fetchGroup. A start removes the links that a crash has left behind.
func (m *member) serveBackup(w http.ResponseWriter, r *http.Request) {
	group, err := strconv.Atoi(r.PathValue("group"))
	if err != nil || group < 0 || group >= groupdir.Max || m.groups.Node(group) == nil {
		http.Error(w, errNoReplica.Error(), http.StatusNotFound)
		return
	}
	conn := http.NewResponseController(w)
	_ = conn.SetReadDeadline(time.Time{}) // the server's deadlines would end a long answer
	extend := func() { _ = conn.SetWriteDeadline(time.Now().Add(backupStall)) }
	var done store.Backup
	dir, err := filepath.Abs(filepath.Join(groupdir.Path(m.server.config.Load().Data, group), store.Outgoing, rand.Text()))
	if err == nil {
		defer os.RemoveAll(dir)
		if err = os.Mkdir(filepath.Dir(dir), 0o750); err == nil || errors.Is(err, fs.ErrExist) {
			done, err = m.backupReplica(r.Context(), group, dir)
		}
	}
	if extend(); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	head, _ := json.Marshal(done) // numbers and a time
	w.Header().Set(backupHeader, string(head))
	if err := sendFiles(w, dir, extend); err != nil {
		m.server.logger.Warn("backup not sent", "group", group, "error", err)
		panic(http.ErrAbortHandler) // so that the receiver sees no regular end
	}
}

// sendFiles writes the files below a folder as a tar stream.
func sendFiles(to io.Writer, dir string, progress func()) error {
	files, folder := tar.NewWriter(to), os.DirFS(dir)
	err := fs.WalkDir(folder, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		file, err := folder.Open(name)
		if err != nil {
			return err
		}
		defer file.Close()
		info, err := file.Stat()
		if err != nil {
			return err
		}
		if err := files.WriteHeader(&tar.Header{Name: name, Size: info.Size(), Mode: 0o640}); err != nil {
			return err
		}
		return copyPieces(files, file, info.Size(), progress)
	})
	if err != nil {
		return err
	}
	return files.Close()
}
