"""Four steady kinds of bucket, made up from a seed. Each is written to from `first` to `last`, in days from the start of the year."""

from files import START, stamp
from prices import DAY, Object

MB = 1 << 20


def moment(dice, day):
    """A time of this day that is no midnight."""
    return START + day * DAY + dice.randrange(600, DAY - 600)


def made(dice, bucket, key, size, day, read_days=()):
    """An object of this day that is read whole on later ones. Its key may have fields of `strftime`."""
    born = moment(dice, day)
    return Object(bucket, stamp(born, key), size, born, sorted((moment(dice, day + age), size) for age in read_days))


def lake(dice, key="events/%Y-%m-%d/part-{n}", first=0, last=365, parts=1, every=1, bucket="lake"):
    """Parts are read in their first days, and by the monthly reports of the next three months."""
    busy, size, found = dice.randint(3, 7), dice.randint(500, 4000) * MB, []
    for day in range(first, last, every):
        ages = [*range(1, busy + 1), *(age for age in range(busy + 1, 90) if (day + age) % 30 == 0)]
        run = f"{dice.getrandbits(32):08x}"
        for n in range(parts):
            name = key.format(n=n, run=run, count=day - first)
            found.append(made(dice, bucket, name, int(size * dice.uniform(0.8, 1.2)), day, ages))
    return found


def backups(dice, first=0, last=365, kept_days=14, hosts=1, monthly_days=None, name="db{}-%Y%m%d.dump"):
    """Dumps of each day are deleted after `kept_days`, and seldom read. One of each month may be kept longer, in its own folder."""
    size, found = dice.randint(5, 40) * 1024 * MB, []
    for day in range(first, last):
        plans = [("daily", kept_days)] + [("monthly", monthly_days)] * (monthly_days is not None and day % 30 == 0)
        for folder, days in plans:
            for host in range(hosts):
                read = [1] * (dice.random() < 0.02)
                item = made(dice, "backups", f"{folder}/{name.format(host)}", int(size * dice.uniform(0.9, 1.1)), day, read)
                item.ended = item.born + days * DAY + 60
                found.append(item)
    return found


def photos(dice, first=0, last=365, a_day=2):
    """Originals are looked at while they are new, and seldom later. Their small previews are read all the time."""
    found = []
    for day in range(first, last):
        for n in range(a_day):
            name = f"{dice.getrandbits(40):010x}{n}.jpg"
            ages = [1 + int(dice.expovariate(1 / 6)) for _ in range(dice.randint(0, 5))] + [dice.randint(30, 900)] * (dice.random() < 0.4)
            found.append(made(dice, "photos", f"originals/{name}", int(dice.lognormvariate(2, 0.5) * MB), day, ages))
            ages = [dice.randint(1, 700) for _ in range(20)]
            found.append(made(dice, "photos", f"previews/{name}", dice.randint(20_000, 200_000), day, ages))
    return found


def log_archive(dice, first=0, last=365, services=("api", "web", "audit"), every=1):
    """Files by service and year are read once on the next day, and a few much later. Those of the last service are small."""
    found = []
    for day in range(first, last, every):
        for service in services:
            size = dice.randint(3_000, 60_000) if service == services[-1] else dice.randint(50, 400) * MB
            ages = [1] + [dice.randint(2, 300)] * (dice.random() < 0.03)
            found.append(made(dice, "logs", f"logs/{service}/%Y/%m-%d.gz", size, day, ages))
    return found
