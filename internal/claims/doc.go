// Package claims says why the records of a log stay. A record stays while a [Claim] covers it, and [BoundsOf] turns all claims into what may
// be retired and compacted. The package does no I/O. It does not decide when a claim ends: package store does.
//
//	bounds := claims.BoundsOf([]claims.Claim{claims.From(claims.History, floor), claims.From(claims.Queue, oldest)})
//	log.Retire(bounds.RetireBelow)
package claims
