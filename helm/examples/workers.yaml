# Workers that restream live/a to YouTube, transcode it, and pull a camera. They need the image with FFmpeg
# (helm/image/build --ffmpeg), and a Secret "jobs" with the entries youtube (the stream key) and door (the camera's URL).
workers:
  enabled: true
  secrets: [jobs]
  push:
  - {name: youtube, streams: live/a, url: "rtmps://a.rtmps.youtube.com/live2", key_file: /etc/selvage/secrets/jobs/youtube}
  pull:
  - {name: door, streams: live/door, url_file: /etc/selvage/secrets/jobs/door, on_demand: true}
  renditions:
  - {streams: live/a, transcode: true}
  transcodes: 1
  resources:
    requests: {cpu: "4", memory: 2Gi}
    limits: {memory: 4Gi}
