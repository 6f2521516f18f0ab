package console

import (
	"net/url"
	"strconv"
)

// atOnce is the number of rows per page.
const atOnce = 100

// window locates one page of a long list.
type window struct {
	Page, Pages    int    // from 1
	Earlier, Later string // paths of the adjacent pages, if any
}

// cut returns the page of a list that a URL requests.
func cut[T any](at *url.URL, list []T) ([]T, window) {
	w := window{Pages: max(1, (len(list)+atOnce-1)/atOnce)}
	w.Page, _ = strconv.Atoi(at.Query().Get("page")) // an invalid number selects the first page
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
