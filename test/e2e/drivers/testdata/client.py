"""A client for test/e2e/drivers; see process.go. Its argument is a Python expression that connects."""
import contextlib
import sys
import threading

import MySQLdb
import psycopg2


def prepare_cancel(target):
    """Returns a function that cancels the connection's statement. KILL QUERY gets its session in advance."""
    if hasattr(target, "cancel"):
        return target.cancel
    killer, session = eval(sys.argv[1]), target.thread_id()
    return lambda: killer.query(f"KILL QUERY {session}")


def execute_with_timeout(cursor, statement, cancel):
    def try_cancel():
        with contextlib.suppress(MySQLdb.Error, psycopg2.Error):
            cancel()

    timer = threading.Timer(1, try_cancel)
    timer.start()
    try:
        cursor.execute(statement)
    finally:
        timer.cancel()
        timer.join()


connection, cancel, has_timeout = None, None, False
for statement in sys.stdin:
    if statement == "set query timeout\n":
        has_timeout, statement = True, "SELECT 1"
    try:
        if connection is None:
            connection, cancel = eval(sys.argv[1]), None
            if callable(connection.autocommit):
                connection.autocommit(True)
            else:
                connection.autocommit = True
        cursor = connection.cursor()
        if has_timeout:
            cancel = cancel or prepare_cancel(connection)
            execute_with_timeout(cursor, statement, cancel)
        else:
            cursor.execute(statement)
        print("ok", cursor.fetchone()[0] if cursor.description else "", flush=True)
    except (MySQLdb.Error, psycopg2.Error) as error:
        connection = None
        print("error", " ".join(str(error).split()), flush=True)
