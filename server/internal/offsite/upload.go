package offsite

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

const partBytes = 4 << 20

// UploadFiles uploads a folder that Store.Backup has made. It does not read the files that the newest base has, and skips the parts
// that this base or an unfinished attempt has uploaded. A cluster member passes its heads, so that it can share the files that other
// members have uploaded; a single node passes nil.
//
// The caller sets the result's Created, Groups and Whole, and passes it to [Group.PutBase], which does not need the folder.
func (g *Group) UploadFiles(ctx context.Context, dir string, heads *wal.Heads) (Base, error) {
	base, err := describeLog(filepath.Join(dir, "log"))
	if err != nil {
		return Base{}, err
	}
	base.KeyID = fmt.Sprintf("%x", g.catalog.keys.sealing().id)
	if base.Files, err = listFiles(dir, heads); err != nil {
		return Base{}, err
	}
	u := upload{group: g, last: base.Last, parts: newPartWriter(g.catalog), job: pace.On(dir).NewJob()}
	newest, err := u.findParts(ctx)
	if err != nil {
		return Base{}, err
	}
	if newest.KeyID == base.KeyID {
		base.shareUnchanged(newest.Files)
		if heads != nil {
			base.shareEqual(newest.Files)
		}
	}
	for i := 0; i < len(base.Files) && err == nil; i++ {
		if f := &base.Files[i]; f.Parts == nil {
			err = u.file(ctx, filepath.Join(dir, f.Path), f)
		}
	}
	return base, cmp.Or(err, u.parts.wait())
}

// PutBase completes a base by writing its list. The base's last record must be safe and synced. It does nothing if the bucket has a newer
// base, or a usable one that is as new. If a part has been deleted since UploadFiles, the error matches bucket.ErrNotFound.
func (g *Group) PutBase(ctx context.Context, base Base) error {
	incomplete := g.measureParts(ctx, base)
	found, err := g.Survey(ctx)
	switch {
	case err != nil || found.Newest > base.Last || found.Base.Last == base.Last:
		return err
	case incomplete != nil:
		return incomplete
	case found.Newest == base.Last: // an idle log offers no other name
		if err := g.delete(ctx, baseFolder, []segment.LSN{base.Last}); err != nil {
			return err
		}
	}
	return g.catalog.ensureJSON(ctx, g.name(baseFolder, base.Last), base)
}

// measureParts sets the field Stored of a base's files. The error matches bucket.ErrNotFound if a part is missing.
func (g *Group) measureParts(ctx context.Context, base Base) error {
	stored, err := g.listContents(ctx)
	if err != nil {
		return err
	}
	for i, f := range base.Files {
		f.Stored = nil
		for _, part := range f.Parts {
			size, exists := stored.sizes[g.partName(part)]
			if !exists {
				return fmt.Errorf("%s: %w", g.partName(part), bucket.ErrNotFound)
			}
			f.Stored = append(f.Stored, size)
		}
		base.Files[i] = f
	}
	return nil
}

// describeLog returns a base with the last record and time of a log. It opens only the newest file, through a link in a folder of its
// own: a reader of the whole copy would double the broker's memory mappings.
func describeLog(dir string) (Base, error) {
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) == 0 {
		return Base{}, err
	}
	alone, err := os.MkdirTemp(filepath.Dir(dir), "newest-")
	if err != nil {
		return Base{}, err
	}
	defer os.RemoveAll(alone)
	if name := entries[len(entries)-1].Name(); os.Link(filepath.Join(dir, name), filepath.Join(alone, name)) != nil {
		alone = dir // the file system has no hard links
	}
	log, err := wal.OpenReader(alone)
	if err != nil {
		return Base{}, err
	}
	defer log.Close()
	files := log.Files()
	if len(files) == 0 {
		return Base{}, fmt.Errorf("%s: the newest log file is unreadable", dir)
	}
	newest := files[len(files)-1]
	return Base{Last: newest.Last, Time: newest.MaxTime.UTC()}, nil
}

// upload sends the files of one base.
type upload struct {
	group  *Group
	last   segment.LSN
	stored map[string]string // the names of parts, by hash
	listed map[string]string // the names in the newest base, by hash. A lost part is uploaded under its old name, so older bases work again
	parts  *partWriter
	job    *pace.Job
	buf    [partBytes]byte
}

// file starts the uploads of a file's missing parts, and completes its entry.
func (u *upload) file(ctx context.Context, path string, f *File) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	for in := u.job.Reader(file); ctx.Err() == nil; {
		n, err := io.ReadFull(in, u.buf[:])
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return err
		}
		if n == 0 {
			// Later bases must not take a damaged file for a sound copy. The check is not paced, so it comes when the file is cached.
			if f.Fingerprint != "" && wal.VerifyFile(path) != nil {
				f.Fingerprint, f.Digest = "", 0
			}
			return nil
		}
		hash := hex.EncodeToString(mac(u.group.catalog.keys.sealing().naming, u.buf[:n]))
		if u.stored[hash] == "" {
			u.stored[hash] = cmp.Or(u.listed[hash], formatLSN(u.last)+"-"+hash)
			if err := u.parts.put(ctx, u.group.partName(u.stored[hash]), u.buf[:n]); err != nil {
				return err
			}
		}
		f.Parts, f.Size = append(f.Parts, u.stored[hash]), f.Size+int64(n)
	}
	return ctx.Err()
}

// findParts notes the parts that no cleaning deletes, and that can therefore be shared. It returns the newest base, without the files
// that have lost a part.
func (u *upload) findParts(ctx context.Context) (base Base, err error) {
	g := u.group
	bases, err := g.list(ctx, baseFolder)
	if err != nil {
		return base, err
	}
	newest, used := segment.LSN(0), map[string]bool{}
	if len(bases) > 0 {
		newest = bases[len(bases)-1]
		if base, err = g.Base(ctx, newest); err != nil && !Unreadable(err) {
			return base, err
		}
		base.addParts(used)
	}
	parts, err := g.parts(ctx)
	u.stored, u.listed = map[string]string{}, map[string]string{}
	for part := range used {
		_, hash, _ := strings.Cut(part, "-")
		u.listed[hash] = part
	}
	for part, uploadedFor := range parts {
		if used[part] || uploadedFor > newest {
			_, hash, _ := strings.Cut(part, "-")
			u.stored[hash] = part
		}
	}
	isLost := func(part string) bool { _, exists := parts[part]; return !exists }
	base.Files = slices.DeleteFunc(base.Files, func(f File) bool { return slices.ContainsFunc(f.Parts, isLost) })
	return base, err
}

// parts lists the stored parts, each with the last record of the base that it was uploaded for.
func (g *Group) parts(ctx context.Context) (map[string]segment.LSN, error) {
	parts := map[string]segment.LSN{}
	for object, err := range g.catalog.bucket.List(ctx, g.prefix+partFolder, "") {
		if err != nil {
			return nil, err
		}
		part := strings.TrimPrefix(object.Name, g.prefix+partFolder)
		number, _, _ := strings.Cut(part, "-")
		if last, ok := parseLSN(number); ok {
			parts[part] = last
		}
	}
	return parts, nil
}

func (g *Group) partName(part string) string { return g.prefix + partFolder + part }
