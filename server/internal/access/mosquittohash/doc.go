// Package mosquittohash checks passwords against the hashes of Mosquitto's password file. It makes no hashes, and starts no goroutines.
//
//	hash, err := mosquittohash.Parse("$7$101$…")
//	ok := err == nil && hash.Verify(password)
package mosquittohash
