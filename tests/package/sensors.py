"""Two sensors in the plant's network. One writes to the nodes, and one publishes to the broker.

The point with the number N has the time `START_MS + N` and the value N. The program runs until its input ends. After
each pair of acknowledged points, it prints how many there are, and how many writes to the nodes have failed.
"""

import json
import select
import sys
from itertools import count

from paho.mqtt.client import CallbackAPIVersion, Client

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError

START_MS = 1_700_000_000_000
DIRECT, PUBLISHED = "root.plant.press", "root.plant.hall.oven"
PAUSE_S = 0.1


def main(password: str, ca_file: str) -> None:
    broker = Client(CallbackAPIVersion.VERSION2)
    broker.username_pw_set("sensor", "SENSOR_PASSWORD")
    broker.connect("10.0.0.5")
    broker.loop_start()
    nodes, failures = [f"10.0.0.{number}:55560" for number in (1, 2, 3)], 0
    with Session(nodes, "root", password, ca_file=ca_file, dialect="current") as session:
        for number in count():
            message = json.dumps({"ts": START_MS + number, "level": float(number)})
            broker.publish("hall/oven", message, qos=1).wait_for_publish()
            while True:
                try:
                    session.insert_row(DIRECT, START_MS + number, ["level"], [float(number)])
                    break
                except RequestError as error:
                    failures += 1
                    sys.stderr.write(f"point {number}: {error}\n")
                    select.select([], [], [], PAUSE_S)
            sys.stdout.write(f"{number + 1} {failures}\n")
            sys.stdout.flush()
            if select.select([sys.stdin], [], [], PAUSE_S)[0]:
                return


if __name__ == "__main__":
    main(*sys.argv[1:])
