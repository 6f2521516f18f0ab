package console

import (
	"net/url"
	"strconv"
)

// atOnce is how many rows one page holds.
const atOnce = 100

// window is the part of a long list that a page holds.
type window struct {
	Page, Pages    int    // from 1
	Earlier, Later string // paths; empty: there is none
}

// cut returns the part of a list that an address asks for.
func cut[T any](at *url.URL, list []T) ([]T, window) {
	w := window{Pages: max(1, (len(list)+atOnce-1)/atOnce)}
	w.Page, _ = strconv.Atoi(at.Query().Get("page")) // what is no number is the first
	w.Page = min(max(w.Page, 1), w.Pages)
	if w.Page > 1 {
		w.Earlier = turn(at, w.Page-1)
	}
	if w.Page < w.Pages {
		w.Later = turn(at, w.Page+1)
	}
	return list[(w.Page-1)*atOnce : min(w.Page*atOnce, len(list))], w
}

func turn(at *url.URL, page int) string {
	q := at.Query()
	q.Set("page", strconv.Itoa(page))
	return at.Path + "?" + q.Encode()
}
