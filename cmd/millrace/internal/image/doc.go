// Package image lets the container image stand in for RabbitMQ's: it finds the files, volumes and variables that were meant for that
// image. They apply only if [Active], because on an ordinary machine they may belong to a real RabbitMQ. It starts no goroutines.
//
// A start script could not do this job: health checks and 'docker exec' bypass it, and SIGHUP would not run it again.
//
//	if image.Active() {
//		given, notes = image.Root.Settings(given, false)
//	}
package image
