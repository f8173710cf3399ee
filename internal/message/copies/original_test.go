package copies_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
)

func TestOnlyCopiesAndReplaysOfWholeRecordsAreTheSameMessage(t *testing.T) {
	for link, want := range map[segment.Link]segment.LSN{
		{Original: 5}:                                               5,
		{Original: 5, Kind: segment.LinkReplay}:                     5,
		{Original: 5, Kind: segment.LinkReplay, InBundle: true}:     0,
		{Original: 5, Kind: segment.LinkReplay, InOtherGroup: true}: 0,
		{Original: 5, Kind: segment.LinkTrace}:                      0,
		{Original: 5, Kind: segment.LinkShovel}:                     0,
		{Original: 5, Kind: segment.LinkFile}:                       0,
	} {
		if got := copies.Original(link); got != want {
			t.Errorf("%+v: the original is %d, want %d", link, got, want)
		}
	}
}
