package console

import (
	"net/url"
	"strconv"
)

// pageSize is the number of rows per page.
const pageSize = 100

// pagination locates one page of a long list.
type pagination struct {
	Page, Pages    int    // from 1
	Earlier, Later string // paths of the adjacent pages, if any
}

// paginate returns the page of a list that a URL requests.
func paginate[T any](at *url.URL, list []T) ([]T, pagination) {
	w := pagination{Pages: max(1, (len(list)+pageSize-1)/pageSize)}
	w.Page, _ = strconv.Atoi(at.Query().Get("page")) // an invalid number selects the first page
	w.Page = min(max(w.Page, 1), w.Pages)
	if w.Page > 1 {
		w.Earlier = pageURL(at, w.Page-1)
	}
	if w.Page < w.Pages {
		w.Later = pageURL(at, w.Page+1)
	}
	return list[(w.Page-1)*pageSize : min(w.Page*pageSize, len(list))], w
}

func pageURL(at *url.URL, page int) string {
	q := at.Query()
	q.Set("page", strconv.Itoa(page))
	return at.Path + "?" + q.Encode()
}
