package inspect

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// askForClaims asks the broker that runs on a group's folder what takes its disk. It returns nil if none answers.
func askForClaims(ctx context.Context, folder string) *api.Disk {
	const patience = 3 * time.Second // a group without a leader must not hold up the list
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	data, group := groupdir.Split(folder)
	var disk api.Disk
	if broker, err := remote.InFolder(data); err != nil || broker.Do(ctx, http.MethodGet, fmt.Sprint("/api/disk?group=", group), nil, &disk) != nil {
		return nil
	}
	return &disk
}

// addClaims sets the claims of files. It goes by record numbers, because a follower's files need not be those of the leader, which answers.
func addClaims(files []fileLine, disk *api.Disk) {
	known := disk.Files
	for i := range files {
		f := &files[i]
		for len(known) > 1 && known[1].First <= f.First {
			known = known[1:]
		}
		f.Claims = []claims.Owner{}
		for j := 0; j < len(known) && known[j].First <= max(f.First, f.Last); j++ {
			for _, owner := range known[j].Claims {
				if !slices.Contains(f.Claims, owner) {
					f.Claims = append(f.Claims, owner)
				}
			}
		}
	}
}

// keptBy names the queues that hold most of a file, and its other claims.
func (f *fileLine) keptBy() string {
	var others []string
	for _, owner := range f.Claims {
		if owner != claims.Queue || f.fileUse == nil {
			others = append(others, string(owner))
		}
	}
	if len(others) == 0 {
		return f.pins()
	}
	return strings.TrimSpace(f.pins() + " (" + strings.Join(others, ", ") + ")")
}

// ownerList names the largest owners of the disk.
func ownerList(disk *api.Disk) string {
	const shown = 10
	if disk == nil || len(disk.Owners) == 0 {
		return ""
	}
	var text strings.Builder
	text.WriteString("\nLargest owners; a message that several keep counts for each:\n")
	for _, o := range disk.Owners[:min(len(disk.Owners), shown)] {
		fmt.Fprintf(&text, "%10s  %s", units.RoundSize(o.Bytes), o.Owner)
		if o.Queue != "" {
			fmt.Fprintf(&text, " %s", display.Name(o.Queue))
		}
		if o.VHost != "" {
			fmt.Fprintf(&text, " in vhost %s", display.Name(o.VHost))
		}
		text.WriteString("\n")
	}
	return text.String()
}
