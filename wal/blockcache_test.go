package wal

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBlockCacheGrowsWithItsReadersAndShrinksAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newBlockCache()
		must(t, err)
		c.maxGrowth = cachedBytes
		takeTurns := func(readers uint32) (decompressed int) {
			for i := range 20 * readers {
				c.entry(blockKey{crc: 1 + i%readers}, 256<<10).once.Do(func() { decompressed++ })
			}
			return decompressed
		}
		size := func() int {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.mu.bytes
		}
		if n := takeTurns(100); n > 200 {
			t.Errorf("100 readers of a block each have caused %d decompressions", n)
		}
		takeTurns(200)
		if size() > cachedBytes+c.maxGrowth {
			t.Errorf("%d bytes for 200 readers", size())
		}
		time.Sleep(2 * growthLasts)
		if size() > cachedBytes {
			t.Errorf("%d bytes without readers", size())
		}
	})
}
