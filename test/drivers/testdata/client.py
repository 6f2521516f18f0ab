"""A client for test/drivers; see process.go. Its argument is a Python expression that connects."""
import sys

import MySQLdb
import psycopg2

connection = None
for statement in sys.stdin:
    try:
        if connection is None:
            connection = eval(sys.argv[1])
            if callable(connection.autocommit):
                connection.autocommit(True)
            else:
                connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement)
        print("ok", cursor.fetchone()[0] if cursor.description else "", flush=True)
    except (MySQLdb.Error, psycopg2.Error) as error:
        connection = None
        print("error", " ".join(str(error).split()), flush=True)
