// Package fsutil inspects paths, free space and mount points.
package fsutil
