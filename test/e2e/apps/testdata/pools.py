"""SQLAlchemy for test/e2e/apps; see pools.go. Each argument is a URL."""
import concurrent.futures
import os
import sys

import sqlalchemy

login = {"user": os.environ["PGUSER"]}
pools = [sqlalchemy.create_engine(url, pool_size=2, connect_args=login) for url in sys.argv[1:]]


def commit(request, pool, sql):
    result = "ok"
    try:
        with pools[int(pool)].begin() as connection:
            connection.exec_driver_sql(sql)
    except Exception as error:
        result = " ".join(repr(error).split())
    os.write(1, f"{request} {result}\n".encode())


with concurrent.futures.ThreadPoolExecutor(100) as threads:
    for line in sys.stdin:
        threads.submit(commit, *line.split(" ", 2))
