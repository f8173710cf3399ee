// Package budget counts the memory that clients make the broker allocate, and refuses a tenant that has had its share.
//
// A [Pool] is a part of the broker's memory limit. Each tenant has an [Account] in it. An account may grow to three quarters of what the
// other accounts leave free. So a single tenant can use most of the pool, and every further tenant still finds room. An operator can give
// an account a fixed limit instead.
//
// The package allocates and measures nothing: callers estimate the size of their objects. It starts no goroutines, and its lock is a leaf.
//
// State that comes from the log is checked before its record is appended, and added when the record is applied. A replay therefore
// never refuses, and data that an older version stored opens even if it exceeds the limit:
//
//	if err := account.Check(size); err != nil {
//		return err // a *refusal.Error that names the limit
//	}
//	… append the record …
//	account.Add(size)
//
// Other memory is taken with [Account.Reserve], and given back with a negative Add.
package budget
