package offsite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// Objects never change, so an erasure leaves its messages in them. Readers learn of it from a note, which also counts for earlier times.
// Notes hold only numbers. A new note takes in the small ones before it, so a line has one for some hundred erasures.

const (
	smallNoteBytes = 4 << 10
	// maxSmallNotes are left alone if there is nothing to add. Earlier releases wrote one for each erasure.
	maxSmallNotes = 4
	notesAtOnce   = 16
	// maxNoteListings limits how often a reader follows the notes that replace each other.
	maxNoteListings = 100
)

func erasedFolder(line string, group int) string { return fmt.Sprintf("%s/erased/%d/", line, group) }

// note is an object in a line's folder of erasures.
type note struct {
	bucket.Object
	number segment.LSN // above those that it lists
	listed []segment.Erased
	fault  error // why it is unreadable
}

func (n *note) isSmall() bool { return n.Size <= smallNoteBytes && n.fault == nil }

func unite(notes []*note) *erasure.Set {
	var all []segment.Erased
	for _, n := range notes {
		all = append(all, n.listed...)
	}
	return (*erasure.Set)(nil).With(all)
}

// NoteErased makes sure that a line's notes have some messages. It reads only the small notes.
func (c *Catalog) NoteErased(ctx context.Context, line string, group int, erased *erasure.Set) error {
	_, err := c.addNote(ctx, erasedFolder(line, group), erased, smallNoteBytes)
	return err
}

// CompleteNotes is NoteErased for all that a log has erased. It reads every note, and returns what the readable ones had before.
func (c *Catalog) CompleteNotes(ctx context.Context, line string, group int, erased *erasure.Set) (had *erasure.Set, _ error) {
	return c.addNote(ctx, erasedFolder(line, group), erased, math.MaxInt64)
}

func (c *Catalog) addNote(ctx context.Context, folder string, erased *erasure.Set, readBytes int64) (had *erasure.Set, _ error) {
	notes, err := c.readNotes(ctx, folder, func(o bucket.Object) bool { return o.Size <= readBytes })
	if err != nil {
		return nil, err
	}
	var number segment.LSN
	if len(notes) > 0 {
		number = notes[len(notes)-1].number
	}
	had = unite(notes)
	added, small := erased.Without(had), slices.DeleteFunc(notes, func(n *note) bool { return !n.isSmall() })
	if added == nil && len(small) <= maxSmallNotes {
		return had, nil
	}
	for _, list := range unite(small).With(added.All()).Lists() {
		for err = bucket.ErrExists; errors.Is(err, bucket.ErrExists); { // another leader's note may have other messages
			number = max(number, list[len(list)-1].LSN) + 1
			_, err = c.put(ctx, folder+formatLSN(number), new(encoder), segment.AppendErased(nil, list))
		}
		if err != nil {
			return nil, err
		}
	}
	_ = eachNote(small, func(n *note) error { // keys that may not delete can still make backups
		if err := c.bucket.Delete(ctx, n.Name); err != nil {
			return err
		}
		return c.bucket.Purge(ctx, n.Name)
	})
	return had, nil
}

// Erased returns what the notes of a line, and of some others, erase from its group. It skips notes whose key has been dropped, because the
// objects with their messages are older still. If a note is damaged, it returns the others with the error.
func (c *Catalog) Erased(ctx context.Context, line string, others []string, group int) (all *erasure.Set, damage error) {
	for i, id := range append([]string{line}, others...) {
		if i > 0 && id == line {
			continue
		}
		notes, err := c.followNotes(ctx, erasedFolder(id, group))
		if err != nil {
			return nil, err
		}
		if i == 0 {
			all = unite(notes)
		} else {
			all = all.With(unite(notes).Timed().All())
		}
		for _, n := range notes {
			if errors.Is(n.fault, ErrDamaged) {
				damage = fmt.Errorf("%w; it lists erased messages, which come back if you delete it, until the line's broker has noted them again", n.fault)
			}
		}
	}
	return all, damage
}

// followNotes reads all notes of a folder. A listing may miss both a note and the one that is replacing it, so it takes at least two.
func (c *Catalog) followNotes(ctx context.Context, folder string) (all []*note, _ error) {
	read := map[string]bool{}
	for i := range maxNoteListings {
		notes, err := c.readNotes(ctx, folder, func(o bucket.Object) bool { return !read[o.Name] })
		if err != nil {
			return nil, err
		}
		complete := i > 0
		for _, n := range notes {
			if errors.Is(n.fault, bucket.ErrNotFound) {
				complete = false
			} else if !read[n.Name] {
				all, read[n.Name] = append(all, n), true
			}
		}
		if complete {
			return all, nil
		}
	}
	return nil, fmt.Errorf("%s: the notes of erasures keep changing; try again", folder)
}

// readNotes lists the notes of a folder, and reads the wanted ones.
func (c *Catalog) readNotes(ctx context.Context, folder string, wanted func(bucket.Object) bool) (notes []*note, _ error) {
	for object, err := range c.bucket.List(ctx, folder, "") {
		if err != nil {
			return nil, err
		}
		if number, ok := parseLSN(path.Base(object.Name)); ok {
			notes = append(notes, &note{Object: object, number: number})
		}
	}
	return notes, eachNote(notes, func(n *note) error {
		if !wanted(n.Object) {
			return nil
		}
		content, err := c.get(ctx, n.Name)
		if err == nil {
			if n.listed, err = segment.DecodeErased(content, n.number); err != nil {
				err = damaged(n.Name, "invalid list")
			}
		}
		if Unreadable(err) {
			n.fault, err = err, nil
		}
		return err
	})
}

// eachNote runs a task for some notes at a time, until one fails.
func eachNote(notes []*note, task func(*note) error) error {
	tasks, failed := errgroup.WithContext(context.Background())
	tasks.SetLimit(notesAtOnce)
	for i := 0; i < len(notes) && failed.Err() == nil; i++ {
		tasks.Go(func() error { return task(notes[i]) })
	}
	return tasks.Wait()
}
