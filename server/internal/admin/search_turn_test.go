package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestALongSearchGivesWayOnlyToAWaitingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &API{restrictedSearches: make(chan struct{}, 1)}
		first, release, _ := a.takeSearchTurn(t.Context())
		time.Sleep(time.Hour + time.Second)
		if first.Err() != nil {
			t.Fatal("a search that is alone was stopped")
		}
		context.AfterFunc(first, release)
		began := time.Now()
		_, releaseSecond, err := a.takeSearchTurn(t.Context())
		if err != nil || context.Cause(first) != errSearchTurnOver || time.Since(began) > searchTurn {
			t.Errorf("after %v: error %v; the first search ended with %v", time.Since(began), err, context.Cause(first))
		}
		releaseSecond()
	})
}
